package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/text/phrase"
)

// flagGroups sorts the flags of commands that take a target or give an order. It knows them by name, so
// a new command gets the groups with the flags. Its other flags come first, under "Flags".
var flagGroups = []struct{ title, flags string }{
	{
		"Which machines (see: dominion help targets):",
		"exclude where connected as-of hosts-from rerun include-unknown sample seed max-machines delegate map",
	},
	{
		"Stages (see: dominion help rollouts):",
		"canary batch order-by healthy-for pause confirm max-failures ignore-unreachable no-turn",
	},
	{"Output:", "quiet diff sort fold follow raw live output"},
	{"Waiting:", "timeout wait-for at async"},
	{"Safety and audit:", "dry-run yes-count force during-maintenance comment private"},
}

// flags lists the visible flags of cmd.
func (p *helpPage) flags(cmd *cobra.Command) {
	var own, global []*pflag.Flag
	durations, column := false, 0
	add := func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		durations, column = durations || f.Value.Type() == "duration", max(column, len(flagRow(f).name))
		if f.Name == "help" || cmd.Root().PersistentFlags().Lookup(f.Name) == f {
			global = append(global, f)
		} else {
			own = append(own, f)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)

	grouped := make([][]helpRow, len(flagGroups))
	if cmd.Flags().Lookup("hosts-from") != nil || cmd.Flags().Lookup("wait-for") != nil {
		for i, g := range flagGroups {
			for name := range strings.FieldsSeq(g.flags) {
				grouped[i] = slices.Concat(grouped[i], takeFlag(&own, name), takeFlag(&global, name))
			}
		}
	}
	p.section("Flags:", flagRows(own), column)
	for i, g := range flagGroups {
		p.section(g.title, grouped[i], column)
	}
	p.section("Global flags:", flagRows(global), column)
	if durations {
		p.WriteString("\nWrite a DURATION as 90 (seconds), 5m, 1h30m, 7d, 2w or 1y.\n")
	}
}

// takeFlag removes the named flag from a list and returns its row, or nothing.
func takeFlag(list *[]*pflag.Flag, name string) []helpRow {
	at := slices.IndexFunc(*list, func(f *pflag.Flag) bool { return f.Name == name })
	if at < 0 {
		return nil
	}
	row := flagRow((*list)[at])
	*list = slices.Delete(*list, at, at+1)
	return []helpRow{row}
}

func flagRows(flags []*pflag.Flag) (rows []helpRow) {
	for _, f := range flags {
		rows = append(rows, flagRow(f))
	}
	return rows
}

func flagRow(f *pflag.Flag) helpRow {
	name := "    --" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", --" + f.Name
	}
	value, text := pflag.UnquoteUsage(f)
	switch {
	case f.Name == "help":
		text = "show this help"
	case value != "" && f.NoOptDefVal != "":
		name += "[=" + value + "]"
	case value != "":
		name += " " + value
	}
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) && !strings.Contains(text, "(default") {
		usual := f.DefValue
		if d, err := time.ParseDuration(usual); err == nil {
			usual = phrase.Duration(d)
		}
		text += " (default " + usual + ")"
	}
	return helpRow{name, text}
}
