package jobview

import (
	"cmp"
	"slices"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
)

// showPreview shows the machines that an order would reach. It fails if there are none, or if one would deny it,
// is cloned or is undecided.
func (v *View) showPreview(d *document.Preview) error {
	denied := document.Check{Verdicts: d.Verdicts}.ListMachines(roster.AnswerDenied)
	switch err := v.writePreview(d, denied); {
	case err != nil:
		return err
	case d.Count == 0 && len(d.Unreachable) > 0:
		return cli.ExitWith(cli.ExitIncomplete, "no machine would get the order")
	case d.Count == 0:
		return cli.ExitWith(cli.ExitNoMatch, "no machine would get the order")
	case d.IsRefused && len(denied) < d.Count:
		return cli.ExitWith(cli.ExitIncomplete, "no machine would get the order; exclude the denied machines with -x")
	case len(denied) > 0, len(d.Cloned) > 0, len(d.Unreachable) > 0:
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return nil
}

// writePreview takes the sorted machines that would deny the order.
func (v *View) writePreview(d *document.Preview, denied []string) error {
	if v.App.Output != cli.OutText {
		return v.App.Document(d)
	}
	called := slices.DeleteFunc(slices.Clone(d.Names), func(name string) bool {
		_, isDenied := slices.BinarySearch(denied, name)
		return isDenied || d.IsRefused || nameset.Contains(d.Cloned, name)
	})
	if len(called) > 0 {
		count, names := phrase.Plural(len(called), "machine"), v.App.Fold(called)
		if err := v.App.Text("would call %s (%s) on %s: %s\n", d.Method, d.Effect, count, names); err != nil {
			return err
		}
	}
	for _, stage := range d.Stages {
		if err := v.App.Text("    %s\n", stage.Describe()); err != nil {
			return err
		}
	}
	for _, w := range d.Ways {
		if err := v.App.Text("    %s: %s\n", HopsText(append(w.Hops, "")), phrase.FoldedNames(w.Names)); err != nil {
			return err
		}
	}
	if len(d.Unknown) > 0 {
		if err := v.App.Text("unknown: %s\n", v.App.Fold(d.Unknown)); err != nil {
			return err
		}
	}
	if len(d.Cloned) > 0 {
		const text = "cloned: %s: orders are not delivered while the machine or its sub-overlord is cloned; " +
			"see: dominion events --open\n"
		if err := v.App.Text(text, v.App.Fold(d.Cloned)); err != nil {
			return err
		}
	}
	if len(d.Verdicts) > 0 {
		if err := v.App.Write([]byte(v.App.FormatAdvice(ListVerdictRows(d.Verdicts, d.Method)))); err != nil {
			return err
		}
	}
	if d.Guarded && len(called) > 0 {
		return v.App.Text("it needs confirmation: %s %d\n", v.nameConsentFlag(), d.Count)
	}
	return nil
}

// HopsText names the sub-overlords on the route to a machine.
func HopsText(route []string) string {
	if len(route) == 1 {
		return "direct"
	}
	return "by " + strings.Join(route[:len(route)-1], "/")
}

// ListVerdictRows names the method where a verdict has no machines.
func ListVerdictRows(verdicts []document.Verdict, method string) (rows ui.Table) {
	for _, v := range verdicts {
		rows = append(rows, []string{v.Answer, cmp.Or(v.Machines, method) + ": " + v.Reason})
	}
	return rows
}
