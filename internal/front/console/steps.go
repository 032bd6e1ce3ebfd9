package console

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/work/steps"
)

const maxStepRows = 50

// stepTable shows a job as machines by steps. Machines whose steps had the same statuses share a row.
type stepTable struct {
	Columns []stepColumn
	Rows    []*stepRow
	More    int
}

type stepColumn struct {
	Number int
	Line   string // It is empty while no machine has come to the step.
}

type stepRow struct {
	Cells    []string
	Machines []string
}

// Names returns the machines as text.
func (r *stepRow) Names() string { return phrase.ReadableNames(r.Machines) }

// newStepTable takes the results, and the progress of the machines that have none.
func newStepTable(groups []client.Group, progress map[string][]byte) (t stepTable) {
	rows := make(map[string]*stepRow)
	add := func(cells []string, machines ...string) {
		if key := fmt.Sprintf("%q", cells); len(cells) > 0 {
			rows[key] = cmp.Or(rows[key], &stepRow{Cells: cells})
			rows[key].Machines = append(rows[key].Machines, machines...)
		}
	}
	for _, g := range groups {
		var cells []string
		outcomes := steps.ParseResult(g.Output).Steps
		for i, o := range outcomes {
			t.nameStep(i, len(outcomes), o.Line)
			cells = append(cells, describeOutcome(o))
		}
		add(cells, g.Names...)
	}
	for name, text := range progress {
		var cells []string
		for line := range bytes.Lines(text) {
			if index, count, line := steps.LastHeading(line); count > 0 {
				t.nameStep(index, count, line)
				cells = slices.Concat(slices.Repeat([]string{"ended"}, index), []string{"running"},
					slices.Repeat([]string{"waiting"}, count-index-1))
			}
		}
		add(cells, name)
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		slices.Sort(rows[key].Machines)
		t.Rows = append(t.Rows, rows[key])
	}
	t.Rows, t.More = t.Rows[:min(len(rows), maxStepRows)], max(len(rows)-maxStepRows, 0)
	return t
}

func (t *stepTable) nameStep(index, count int, line string) {
	for len(t.Columns) < count {
		t.Columns = append(t.Columns, stepColumn{Number: len(t.Columns) + 1})
	}
	t.Columns[index].Line = cmp.Or(t.Columns[index].Line, line)
}

func describeOutcome(o steps.Outcome) string {
	switch {
	case o.Earlier:
		return "earlier"
	case o.Status == steps.OK && o.Changed():
		return "changed"
	}
	return fmt.Sprintf("%.12s", o.Status)
}
