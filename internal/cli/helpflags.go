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
var flagGroups = []struct{ name, title, flags string }{
	{
		"Machines", "Which machines (see: dominion help targets):",
		"exclude where connected as-of hosts-from rerun include-unknown repeat sample seed max-machines delegate map",
	},
	{
		"Stages", "Stages (see: dominion help rollouts):",
		"canary batch order-by one-per not-after healthy-for no-health-check pause confirm max-failures " +
			"ignore-unreachable no-turn",
	},
	{"Output", "Output:", "quiet diff sort fold follow raw live output"},
	{"Waiting", "Waiting:", "timeout wait-for at async"},
	{"Safety", "Safety and audit:", "dry-run yes-count force during-maintenance comment private"},
}

// flagSections has the visible flags of a command, as its help arranges them.
type flagSections struct {
	own, global []*pflag.Flag
	grouped     [][]*pflag.Flag // grouped has one element for each of flagGroups.
}

func arrangeFlags(cmd *cobra.Command) flagSections {
	s := flagSections{grouped: make([][]*pflag.Flag, len(flagGroups))}
	add := func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		if f.Name == "help" || cmd.Root().PersistentFlags().Lookup(f.Name) == f {
			s.global = append(s.global, f)
		} else {
			s.own = append(s.own, f)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)

	if cmd.Flags().Lookup("hosts-from") != nil || cmd.Flags().Lookup("wait-for") != nil {
		for i, g := range flagGroups {
			for name := range strings.FieldsSeq(g.flags) {
				s.grouped[i] = slices.Concat(s.grouped[i], takeFlag(&s.own, name), takeFlag(&s.global, name))
			}
		}
	}
	return s
}

// flags lists the visible flags of cmd.
func (p *helpPage) flags(cmd *cobra.Command) {
	s := arrangeFlags(cmd)
	all := slices.Concat(s.own, s.global, slices.Concat(s.grouped...))
	column := measureNames(flagRows(all))

	p.section("Flags:", flagRows(s.own), column)
	for i, g := range flagGroups {
		p.section(g.title, flagRows(s.grouped[i]), column)
	}
	p.section("Global flags:", flagRows(s.global), column)
	if slices.ContainsFunc(all, func(f *pflag.Flag) bool { return f.Value.Type() == "duration" }) {
		p.WriteString("\nWrite a DURATION as 90 (seconds), 5m, 1h30m, 7d, 2w or 1y.\n")
	}
}

// takeFlag removes the named flag from a list and returns it, or nothing.
func takeFlag(list *[]*pflag.Flag, name string) []*pflag.Flag {
	at := slices.IndexFunc(*list, func(f *pflag.Flag) bool { return f.Name == name })
	if at < 0 {
		return nil
	}
	taken := (*list)[at]
	*list = slices.Delete(*list, at, at+1)
	return []*pflag.Flag{taken}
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
