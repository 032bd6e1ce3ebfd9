package monitor

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/gauge"
	"dominion/internal/front/ui"
	"dominion/internal/modules/metric"
	"dominion/internal/text/phrase"
)

// watchRow is a machine.
type watchRow struct {
	machine string
	at      time.Time // time of the last sample; zero if there is none
	sample  map[string]any
	failed  string // why its samples stopped
}

// watchView shows figures of machines. Only one goroutine may use it.
type watchView struct {
	*watchFlags

	a        *app
	name     string // of the command
	target   string
	opt      client.Options
	ordering *jobview.Ordering
	columns  []gauge.Gauge
	by       *gauge.Gauge // to sort by; nil: the name
	rows     map[string]*watchRow
	drawn    int  // lines on the terminal
	headed   bool // the CSV header has been written
}

// take stores a machine's sample, and prints it at once if no table is drawn.
func (v *watchView) take(n gauge.Update) error {
	r := v.rows[n.Machine]
	if r == nil {
		r = &watchRow{machine: n.Machine}
		v.rows[n.Machine] = r
	}
	if n.Sample == nil {
		r.failed = n.Failed
		if r.failed != "" && !v.table() {
			v.a.Note("%s: %s: %s", v.name, r.machine, r.failed)
		}
		return nil
	}
	r.sample, r.failed, r.at = nil, "", time.Now()
	if err := json.Unmarshal(n.Sample, &r.sample); err != nil {
		return nil //nolint:nilerr // a line that is not an object is skipped
	}
	switch {
	case v.table():
		return nil
	case v.a.Output == cli.OutJSONL:
		if err := v.a.JSONLine(map[string]any{"machine": r.machine, "sample": n.Sample}); err != nil {
			return err
		}
	case v.a.CSV:
		if err := v.writeCSV(r); err != nil {
			return err
		}
	default:
		words := []string{r.machine}
		for _, c := range v.columns {
			words = append(words, c.Title, v.cell(r, c))
		}
		if err := v.a.Text("%s\n", strings.Join(words, " ")); err != nil {
			return err
		}
	}
	return v.a.Flush()
}

// writeCSV writes one sample as a row. The first call also writes the header.
func (v *watchView) writeCSV(r *watchRow) error {
	head, row := []string{"machine", "time"}, []string{r.machine, r.at.UTC().Format(time.RFC3339)}
	for _, c := range v.columns {
		cell := ""
		if n, ok := c.Value(r.sample); ok {
			cell = strconv.FormatFloat(n, 'f', -1, 64)
		}
		head, row = append(head, ui.EscapeCSVCell(c.Title)), append(row, cell)
	}
	rows := [][]string{row}
	if !v.headed {
		rows, v.headed = [][]string{head, row}, true
	}
	return csv.NewWriter(v.a.Stdout).WriteAll(rows)
}

// table reports whether there is a terminal to draw on.
func (v *watchView) table() bool { return v.a.OutTerm && v.a.Output == cli.OutText }

func (v *watchView) cell(r *watchRow, c gauge.Gauge) string {
	if n, ok := c.Value(r.sample); ok {
		return c.Text(n)
	}
	return "-"
}

func (v *watchView) sorted() []*watchRow {
	rows := slices.SortedFunc(maps.Values(v.rows), func(a, b *watchRow) int { return cmp.Compare(a.machine, b.machine) })
	if v.by != nil {
		value := func(r *watchRow) float64 {
			n, ok := v.by.Value(r.sample)
			if !ok {
				return -1
			}
			return n
		}
		slices.SortStableFunc(rows, func(a, b *watchRow) int { return cmp.Compare(value(b), value(a)) })
	}
	if strings.HasPrefix(v.sort, "-") {
		slices.Reverse(rows)
	}
	return rows
}

// draw redraws the table on the terminal. The last draw shows all rows, even if they do not fit.
func (v *watchView) draw(last bool) error {
	if !v.table() {
		return nil
	}
	var live []*watchRow
	silent := make(map[string][]string) // by reason
	for _, r := range v.sorted() {
		late := time.Since(r.at) > 3*v.interval+time.Second
		switch {
		case r.failed != "":
			silent[r.failed] = append(silent[r.failed], r.machine)
		case r.sample == nil:
		case late && !last:
			state := v.a.Wording().State("silent")
			silent[state] = append(silent[state], r.machine)
		default:
			live = append(live, r)
		}
	}
	lines := v.lines(live)
	if room := v.a.Height() - 2 - len(silent); !last && len(lines) > max(room, 2) {
		cut := len(lines) - max(room, 2) + 1
		lines = append(lines[:len(lines)-cut], fmt.Sprintf("… and %s", phrase.Plural(cut, "machine")))
	}
	for _, why := range slices.Sorted(maps.Keys(silent)) {
		text := ui.Shorten(ui.EscapeLine(fmt.Sprintf("%s: %s", phrase.ReadableNames(silent[why]), why)), v.a.Width()-1)
		lines = append(lines, v.a.Painter().Paint(ui.Red, text))
	}
	var b strings.Builder
	if v.drawn > 0 {
		fmt.Fprintf(&b, "\x1b[%dA", v.drawn)
	}
	for _, l := range lines {
		b.WriteString("\r" + l + "\x1b[K\n")
	}
	b.WriteString("\x1b[J")
	v.drawn = len(lines)
	if err := v.a.Write([]byte(b.String())); err != nil {
		return err
	}
	return v.a.Flush()
}

// lines returns the table without the columns that do not fit the terminal.
func (v *watchView) lines(rows []*watchRow) []string {
	cells := [][]string{{"MACHINE"}}
	for _, c := range v.columns {
		cells[0] = append(cells[0], strings.ToUpper(c.Kind)+strings.TrimPrefix(c.Title, c.Kind))
	}
	for _, r := range rows {
		row := []string{r.machine}
		for _, c := range v.columns {
			row = append(row, v.cell(r, c))
		}
		cells = append(cells, row)
	}
	widths := make([]int, len(cells[0]))
	for _, row := range cells {
		for i := range row {
			row[i] = ui.EscapeLine(row[i])
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	p, room := v.a.Painter(), v.a.Width()-1
	lines := make([]string, len(cells))
	for i, row := range cells {
		var b strings.Builder
		used := 0
		for j, c := range row {
			pad := strings.Repeat(" ", widths[j]-utf8.RuneCountInString(c))
			if used += widths[j] + 2; used > room+2 {
				break
			}
			how := ""
			if i == 0 {
				how = ui.Bold
			} else if j > 0 {
				how = v.colour(rows[i-1], v.columns[j-1])
			}
			if j == 0 {
				b.WriteString(p.Paint(how, c) + pad)
			} else {
				b.WriteString("  " + pad + p.Paint(how, c)) // right-align numbers
			}
		}
		lines[i] = b.String()
	}
	return lines
}

func (v *watchView) colour(r *watchRow, c gauge.Gauge) string {
	n, ok := c.Value(r.sample)
	switch {
	case !ok || !c.Percent():
		return ""
	case n >= v.critical:
		return ui.Red
	case n >= v.warn:
		return ui.Yellow
	}
	return ""
}

// completeWatch completes the target, then figures.
func (a *app) completeWatch(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return a.CompleteTarget(cmd, words, word)
	}
	return metric.Names(), cobra.ShellCompDirectiveNoFileComp
}
