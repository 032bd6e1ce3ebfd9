package budget

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// A Table is one table of a performance page. Its value is the key of the attributes that have its rows.
type Table string

// These are the tables. A row of the first two comes from [Table.Compare], and one of the last five from [Table.Row].
const (
	Peers        Table = "peers"
	Itself       Table = "itself"
	Overlord     Table = "overlord"
	Agent        Table = "agent"
	Transfers    Table = "transfers"
	Console      Table = "console"
	Provisioning Table = "provisioning"
	Groups       Table = "groups"
	RoundTrips   Table = "round-trips"
	Traffic      Table = "traffic"
	LargeFleet   Table = "large-fleet"
	LargeTree    Table = "large-tree"
	Costs        Table = "costs"
)

// NoGoal is the goal of a row that has none. Every other goal is an upper limit.
const NoGoal = 0

// Noise is the share by which two runs of one measurement commonly differ.
const Noise = 0.1

// WithinNoise follows a ratio or a difference that is smaller than [Noise]. A page leaves such a figure out.
const WithinNoise = " (within the noise)"

// A reporter takes the attributes of a test. *testing.T is the real one.
type reporter interface{ Attr(key, value string) }

// Row reports a row with any cells.
func (table Table) Row(t reporter, cells ...string) {
	t.Attr(string(table), "| "+strings.Join(cells, " | ")+" |")
}

// Compare reports the time of some work beside that of another way, and their ratio beside its goal.
func (table Table) Compare(t reporter, work string, ours time.Duration, way string, other time.Duration, goal float64) {
	ratio := float64(ours) / float64(other)
	shown := formatNumber(ratio)
	if math.Abs(ratio-1) < Noise {
		shown += WithinNoise
	}
	table.Row(t, work, FormatTime(ours), way, FormatTime(other), shown, formatGoal(ratio, goal, formatNumber))
}

// ExtraTime reports how much longer some work takes with a feature than without it, beside its goal.
func (table Table) ExtraTime(t reporter, what string, with, without, goal time.Duration) {
	extra := with - without
	shown := FormatTime(extra)
	if float64(extra) < Noise*float64(without) {
		shown += WithinNoise
	}
	table.Row(t, what, shown, formatGoal(extra, goal, FormatTime))
}

// Time reports a time beside its goal.
func (table Table) Time(t reporter, what string, measured, goal time.Duration) {
	table.Row(t, what, FormatTime(measured), formatGoal(measured, goal, FormatTime))
}

// Bytes reports a size beside its goal.
func (table Table) Bytes(t reporter, what string, measured, goal int64) {
	table.Row(t, what, FormatBytes(measured), formatGoal(measured, goal, FormatBytes))
}

// Number reports a count or a factor beside its goal.
func (table Table) Number(t reporter, what string, measured, goal float64) {
	table.Row(t, what, formatNumber(measured), formatGoal(measured, goal, formatNumber))
}

func formatGoal[T ~int64 | ~float64](measured, goal T, format func(T) string) string {
	switch {
	case goal == NoGoal:
		return "none"
	case measured <= goal:
		return format(goal)
	}
	return format(goal) + ", missed"
}

// FormatTime returns a time with three significant digits.
func FormatTime(d time.Duration) string { return formatWithUnit(float64(d), "ns", "µs", "ms", "s") }

// FormatBytes returns a size with three significant digits. A KB has 1,000 bytes.
func FormatBytes(n int64) string { return formatWithUnit(float64(n), "B", "KB", "MB", "GB") }

// FormatCount returns a count with commas between its thousands.
func FormatCount(n int) string {
	text := strconv.Itoa(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// formatWithUnit takes an amount of the first unit. Each further unit is 1,000 times the one before.
func formatWithUnit(amount float64, units ...string) string {
	for len(units) > 1 && math.Abs(amount) >= 999.5 {
		amount, units = amount/1000, units[1:]
	}
	return formatNumber(amount) + " " + units[0]
}

func formatNumber(n float64) string {
	if math.Abs(n) >= 100 {
		return strconv.FormatFloat(n, 'f', 0, 64)
	}
	return strconv.FormatFloat(n, 'g', 3, 64)
}
