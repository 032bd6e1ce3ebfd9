package jobview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/work/steps"
)

// ViewFlags say how the results of a job are shown.
type ViewFlags struct {
	diff bool
	sort string
}

// Register adds the flags to cmd.
func (f *ViewFlags) Register(cmd *cobra.Command) {
	fl := cmd.Flags()
	cli.QuietFlag(cmd)
	fl.BoolVar(&f.diff, "diff", false, "show the most frequent answer in full, and only the differences of the others")
	fl.StringVar(&f.sort, "sort", "",
		"sort by `KEY`: name, size (number of machines) or a column; -KEY reverses the order (default size)")
}

// Check rejects invalid flags and combinations.
func (f *ViewFlags) Check(a *cli.App, cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed; {
	case f.diff && a.Output != cli.OutText:
		return cli.Usagef("--diff cannot be used with -o %s", a.Output)
	case given("sort") && strings.TrimPrefix(f.sort, "-") == "":
		return cli.Usagef("--sort: expected name, size, or the name of a table column")
	}
	return nil
}

// byName reports whether answers are sorted by machine name.
func (f *ViewFlags) byName() bool { return f.sort == "name" || f.sort == "-name" }

// column returns the column to sort table rows by, or "".
func (f *ViewFlags) column() (name string, down bool) {
	name, down = strings.CutPrefix(f.sort, "-")
	if name == "name" || name == "size" {
		return "", false
	}
	return name, down
}

// order sorts groups as --sort asks. They arrive with the largest first.
func (f *ViewFlags) order(groups []*client.Group) {
	switch f.sort {
	case "name", "-name":
		slices.SortStableFunc(groups, func(a, b *client.Group) int { return cmp.Compare(a.Names[0], b.Names[0]) })
	case "-size":
		slices.SortStableFunc(groups, func(a, b *client.Group) int { return cmp.Compare(len(a.Names), len(b.Names)) })
	}
	if f.sort == "-name" {
		slices.Reverse(groups)
	}
}

// withOutput returns the groups that have something to show; the message at the end names the others.
func withOutput(groups []*client.Group) []*client.Group {
	return slices.DeleteFunc(slices.Clone(groups), func(g *client.Group) bool { return g.Status != call.Answered && len(g.Output) == 0 })
}

// folded shows all results at the end: as one table, as differences, or group by group.
func (v *View) folded(all []*client.Group) error {
	if v.method == client.MethodSteps {
		return v.foldSteps(all)
	}
	if v.App.Quiet {
		all = slices.DeleteFunc(slices.Clone(all), func(g *client.Group) bool {
			return g.Status == call.Answered && !steps.IsNegative(v.method, g.Output)
		})
	}
	groups := v.forPeople(withOutput(all))
	if len(groups) == 0 && len(withOutput(all)) > 0 {
		return v.App.Text("no machine that responded has a matching file system\n")
	}
	p := v.App.Painter()
	column, down := v.Flags.column()
	if !v.Flags.diff && v.tabular {
		if g, ok := ui.JoinGrids(groups, v.App.Fold); ok {
			if v.Flags.byName() {
				g.Sort("machine", v.Flags.sort == "-name")
			} else {
				g.Sort(column, down)
			}
			return v.App.Write([]byte(ui.JoinLines(g.Lines(p, v.App.Columns()))))
		}
	}
	body := v.Body
	if v.tabular {
		width, other := groupWidth(v.App), FitTables(v.App, v.Body)
		if v.Flags.diff { // Lines are compared, so each row must stay one line.
			width, other = 0, v.Body
		}
		body = func(output []byte) []string {
			if g, ok := ui.GridOf(output); ok {
				g.Sort(column, down)
				return g.Lines(p, width)
			}
			return other(output)
		}
	}
	var base []string
	largest := -1
	if v.Flags.diff {
		for i, g := range groups {
			if g.Cut == 0 && (largest < 0 || len(g.Names) > len(groups[largest].Names)) {
				largest = i
			}
		}
	}
	if largest >= 0 {
		base = body(groups[largest].Output)
		first := groups[largest]
		groups = slices.Insert(slices.Delete(groups, largest, largest+1), 0, first)
		v.Flags.order(groups[1:])
	} else {
		v.Flags.order(groups)
	}
	for i, g := range groups {
		shows := body
		if largest >= 0 && i > 0 && g.Cut == 0 {
			isPartial := g.Omitted != groups[0].Omitted
			shows = func(output []byte) []string { return differing(base, body(output), isPartial, p) }
		}
		text := v.App.Refold(RenderGroup(g, shows, p, v.App.Wording()), g.Names)
		if err := v.App.Write([]byte(text)); err != nil {
			return err
		}
	}
	return nil
}

// differing returns the diff of lines against base, the most frequent answer. isPartial says that the answers may also
// differ in a part that was truncated.
func differing(base, lines []string, isPartial bool, p ui.Painter) []string {
	out := ui.Unified(base, lines, p)
	switch {
	case len(out) == 0 && isPartial:
		return []string{"may differ in the part that was truncated"}
	case len(out) == 0:
		return []string{"the same output"}
	}
	return append([]string{"differs:"}, out...)
}
