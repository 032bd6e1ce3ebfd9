package ui

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/testing/fleettest/night"
)

func TestTable(t *testing.T) {
	got := Table{{"NAME", "STATE", ""}, {"wéb1", "ok", ""}, {"a\nb", "", "last"}}.String()
	want := "NAME  STATE\nwéb1  ok\na\\nb         last\n"
	if got != want {
		t.Errorf("table = %q; want %q", got, want)
	}
}

func TestLongCellMovesBelowItsRow(t *testing.T) {
	rows := [][]string{
		{"NAME", "NOTE", "SIZE", "WHAT"},
		{"web1", "", "7", "short"},
		{"web2", "", "12", "a text that has no room in its column, nor in one line"},
	}
	const want = `NAME  SIZE  WHAT
web1     7  short
web2    12
  what: a text that has no room in its
    column, nor in one line
`
	if got := JoinLines(fitRows(rows, map[int]bool{2: true}, 40)); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestFittedTableLosesNothing(t *testing.T) {
	r := rand.New(rand.NewPCG(night.Seed(t), 1))
	for range 300 {
		width, columns := 20+r.IntN(80), 1+r.IntN(12)
		table := Table{slices.Repeat([]string{"HEAD"}, columns)}
		for i := range r.IntN(6) {
			row := []string{strconv.Itoa(i)}
			for range r.IntN(columns) {
				word := strings.Repeat("é", r.IntN(1<<r.IntN(8))) + []string{" ", ","}[r.IntN(2)]
				row = append(row, strings.Repeat(word, r.IntN(4)))
			}
			table = append(table, row)
		}
		for _, got := range []string{JoinLines(fitRows(table, nil, width)), table.Wrapped(width)} {
			if longestLine(got) > width || strings.Count(got, "é") != strings.Count(table.String(), "é") {
				t.Fatalf("%q within %d columns is\n%s", table, width, got)
			}
		}
	}
}

func TestWrappingKeepsASuggestedCommandOnOneLine(t *testing.T) {
	const command = "dominion copy FILE TARGET:PATH --rerun 0c52a1 --comment 'a; b' --canary 1,10% --dry-run"
	for _, value := range []string{command, "it has failed; repeat it with: " + command + "; or else wait for a while"} {
		for width := 20; width < 140; width++ {
			if got := (Table{{"next", value}}).Wrapped(width); !strings.Contains(got, command) {
				t.Fatalf("Wrapped(%d) breaks the command:\n%s", width, got)
			}
		}
	}
}

func TestShortCells(t *testing.T) {
	now := time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2027-01-05 02:03:04Z":                 "02:03:04Z",
		"2026-12-31 02:03:04Z":                 "Dec 31 02:03Z",
		"2026-01-05 02:03:04Z":                 "2026-01-05 02:03Z",
		"0199f1a2-7c3e-7def-8123-456789abcdef": "89abcdef",
		"0199f1a2-7c3e-7def-8123-45a789012345": "a789012345",
		"0199f1a2-7c3e-7def-8123-456789012345": "3-456789012345",
		call.JobID{}.String()[1:]:              call.JobID{}.String()[1:],
	} {
		if got := ShortJobID(ShortStamp(text, now)); got != want {
			t.Errorf("%s is shortened to %s; want %s", text, got, want)
		}
	}
}

func longestLine(text string) int {
	longest := 0
	for line := range strings.SplitSeq(text, "\n") {
		longest = max(longest, utf8.RuneCountInString(line))
	}
	return longest
}

func TestTableMemoryFollowsItsOutput(t *testing.T) {
	table := Table{{"KEY", "MACHINES", "NOTE"}, {"all", strings.Repeat("m,", 10_000), ""}}
	for i := range 2000 {
		table = append(table, []string{strconv.Itoa(i), "m", ""})
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	size := uint64(len(table.String()))
	runtime.ReadMemStats(&after)

	if used := after.TotalAlloc - before.TotalAlloc; used > 30*size {
		t.Errorf("a table of %d bytes needs %d", size, used)
	}
}
