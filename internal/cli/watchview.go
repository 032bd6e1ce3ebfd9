package cli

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
	"dominion/internal/modules/metric"
	"dominion/internal/order"
	"dominion/internal/phrase"
	"dominion/internal/ui"
	"dominion/module"
)

// figure is a column of the table.
type figure struct {
	title string // as the user wrote it
	asked string // the name for metric.watch, such as "disk:/"
	kind  string
	key   string // a mount point, or an interface; empty: the highest of all
	part  string // such as "percent"; empty if the figure is a plain number
}

// usualPart returns the part of a figure that matters most.
func usualPart(kind string) string {
	return map[string]string{"load": "m1", "network": "received_bytes", "processes": "total", "uptime": ""}[kind]
}

// figureParts returns the parts of each figure in metric.read's schema. A plain number has none.
func figureParts() map[string][]string {
	out := make(map[string][]string)
	for _, f := range metric.Module.Methods[0].Schema().Output {
		if !slices.Contains(metric.Names(), f.Name) {
			continue
		}
		out[f.Name] = partNames(f.Fields)
	}
	return out
}

func partNames(fields []module.Field) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}

// readFigure reads a word such as disk:/srv.free_bytes.
func readFigure(word string) (figure, error) {
	f := figure{title: word, asked: word}
	parts := figureParts()
	if i := strings.LastIndexByte(word, '.'); i > 0 {
		kind, _, _ := strings.Cut(word[:i], ":")
		if slices.Contains(parts[kind], word[i+1:]) {
			f.asked, f.part = word[:i], word[i+1:]
		}
	}
	f.kind, f.key, _ = strings.Cut(f.asked, ":")
	known, ok := parts[f.kind]
	if !ok || strings.Contains(f.asked, ":") && (f.key == "" || f.kind != "disk" && f.kind != "network") {
		if base, _, cut := strings.Cut(word, "."); cut && len(parts[base]) > 0 {
			return f, Usagef("%s has no part %q; it has %s", base, word[len(base)+1:], strings.Join(parts[base], ", "))
		}
		return f, Usagef("%q is not a metric; there are %s, disk:/MOUNT and network:INTERFACE", word, strings.Join(metric.Names(), ", "))
	}
	if f.part == "" && len(known) > 0 {
		if f.part = usualPart(f.kind); f.part == "" {
			f.part = "percent"
		}
	}
	return f, nil
}

// value returns the figure's value in a sample, and whether it is present.
func (f figure) value(sample map[string]any) (float64, bool) {
	v, ok := sample[f.kind].(map[string]any)
	if !ok || f.part == "" {
		n, ok := sample[f.kind].(float64)
		return n, ok
	}
	if f.kind != "disk" && f.kind != "network" {
		n, ok := v[f.part].(float64)
		return n, ok
	}
	highest, found := 0.0, false
	for key, one := range v {
		if m, ok := one.(map[string]any); ok && (f.key == "" || f.key == key) {
			if n, ok := m[f.part].(float64); ok {
				highest, found = max(highest, n), true
			}
		}
	}
	return highest, found
}

// percent reports whether the figure is a percentage that warns when it is high.
func (f figure) percent() bool {
	return f.part != "idle" && (f.kind == "cpu" && f.part != "count" || strings.HasSuffix(f.part, "percent"))
}

func (f figure) text(n float64) string {
	switch {
	case f.percent() || f.part == "idle":
		return fmt.Sprintf("%.1f%%", n)
	case f.kind == "network" && strings.HasSuffix(f.part, "bytes"):
		return phrase.BytesText(int64(n)) + "/s"
	case strings.HasSuffix(f.part, "bytes"):
		return phrase.BytesText(int64(n))
	case f.kind == "uptime":
		return (time.Duration(n) * time.Second).String()
	case f.kind == "load":
		return fmt.Sprintf("%.2f", n)
	}
	return fmt.Sprintf("%.0f", n)
}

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

	a        *App
	name     string // of the command
	target   string
	opt      client.Options
	way      order.Way
	ordering *ordering
	columns  []figure
	by       *figure // to sort by; nil: the name
	rows     map[string]*watchRow
	drawn    int  // lines on the terminal
	headed   bool // the CSV header has been written
}

// take stores a machine's sample, and prints it at once if no table is drawn.
func (v *watchView) take(n watchUpdate) error {
	r := v.rows[n.machine]
	if r == nil {
		r = &watchRow{machine: n.machine}
		v.rows[n.machine] = r
	}
	if n.sample == nil {
		r.failed = n.failed
		if r.failed != "" && !v.table() {
			v.a.Note("%s: %s: %s", v.name, r.machine, r.failed)
		}
		return nil
	}
	r.sample, r.failed, r.at = nil, "", time.Now()
	if err := json.Unmarshal(n.sample, &r.sample); err != nil {
		return nil //nolint:nilerr // a line that is not an object is skipped
	}
	switch {
	case v.table():
		return nil
	case v.a.Output == outJSONL:
		if err := v.a.line(map[string]any{"machine": r.machine, "sample": n.sample}); err != nil {
			return err
		}
	case v.a.csv:
		if err := v.writeCSV(r); err != nil {
			return err
		}
	default:
		words := []string{r.machine}
		for _, c := range v.columns {
			words = append(words, c.title, v.cell(r, c))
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
		if n, ok := c.value(r.sample); ok {
			cell = strconv.FormatFloat(n, 'f', -1, 64)
		}
		head, row = append(head, ui.EscapeCSVCell(c.title)), append(row, cell)
	}
	rows := [][]string{row}
	if !v.headed {
		rows, v.headed = [][]string{head, row}, true
	}
	return csv.NewWriter(v.a.Stdout).WriteAll(rows)
}

// table reports whether there is a terminal to draw on.
func (v *watchView) table() bool { return v.a.OutTerm && v.a.Output == OutText }

func (v *watchView) cell(r *watchRow, c figure) string {
	if n, ok := c.value(r.sample); ok {
		return c.text(n)
	}
	return "-"
}

func (v *watchView) sorted() []*watchRow {
	rows := slices.SortedFunc(maps.Values(v.rows), func(a, b *watchRow) int { return cmp.Compare(a.machine, b.machine) })
	if v.by != nil {
		value := func(r *watchRow) float64 {
			n, ok := v.by.value(r.sample)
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
			silent["silent"] = append(silent["silent"], r.machine)
		default:
			live = append(live, r)
		}
	}
	lines := v.lines(live)
	if room := v.a.height() - 2 - len(silent); !last && len(lines) > max(room, 2) {
		cut := len(lines) - max(room, 2) + 1
		lines = append(lines[:len(lines)-cut], fmt.Sprintf("… and %s", phrase.Plural(cut, "machine")))
	}
	for _, why := range slices.Sorted(maps.Keys(silent)) {
		text := ui.Shorten(ui.EscapeLine(fmt.Sprintf("%s: %s", phrase.ReadableNames(silent[why]), why)), v.a.width()-1)
		lines = append(lines, v.a.painter().Paint(ui.Red, text))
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
		cells[0] = append(cells[0], strings.ToUpper(c.kind)+strings.TrimPrefix(c.title, c.kind))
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
	p, room := v.a.painter(), v.a.width()-1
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

func (v *watchView) colour(r *watchRow, c figure) string {
	n, ok := c.value(r.sample)
	switch {
	case !ok || !c.percent():
		return ""
	case n >= v.critical:
		return ui.Red
	case n >= v.warn:
		return ui.Yellow
	}
	return ""
}

// completeWatch completes the target, then figures.
func (a *App) completeWatch(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return a.CompleteTarget(cmd, words, word)
	}
	return metric.Names(), cobra.ShellCompDirectiveNoFileComp
}
