package main

import (
	"fmt"
	"os"
	"strings"

	"dominion/internal/testing/fleettest/budget"
)

// A run replaces everything between these two lines of a page, so that no row of another run stays.
const (
	beginMark = "<!-- A run of the benchmarks replaces the text from here. -->\n"
	endMark   = "<!-- A run of the benchmarks replaces the text up to here. -->\n"
)

type layout struct {
	table            budget.Table
	heading, columns string
}

const valueColumns = "what | measured | goal"

var layouts = []layout{
	{budget.Peers, "Beside other tools", "work | Dominion | the other tool | its time | ratio | goal"},
	{
		budget.RoundTrips, "Round trips at 50 ms: the operator's link; the agent's",
		"work | Dominion | goal | version 0.3.0 | the other tool | its round trips | ratio of times",
	},
	{budget.Traffic, "Bytes on a slow link", "work | Dominion | goal | version 0.3.0 | the other tool | its bytes"},
	{budget.Itself, "Beside another size, way or version", "work | time | compared with | its time | ratio | goal"},
	{budget.Overlord, "The overlord", valueColumns},
	{budget.Agent, "The agent", valueColumns},
	{budget.Transfers, "Copies, terminals and tunnels", valueColumns},
	{budget.Console, "The console and the command line", valueColumns},
	{budget.Provisioning, "Provisioning and confd", valueColumns},
	{budget.LargeFleet, "19,000 machines at one overlord", "work | time | the overlord's CPU | its memory"},
	{
		budget.LargeTree, "95,000 machines below five sub-overlords",
		"work | time | the top's CPU | its memory | CPU of the five | largest of them",
	},
}

// formatTables returns the tables that have rows, in Markdown.
func (r *results) formatTables() string {
	var text strings.Builder
	for _, l := range layouts {
		if rows := r.rows[l.table]; len(rows) > 0 {
			rule := strings.Repeat("---|", strings.Count(l.columns, "|")+1)
			fmt.Fprintf(&text, "\n## %s\n\n| %s |\n|%s\n%s\n", l.heading, l.columns, rule, strings.Join(rows, "\n"))
		}
	}
	return text.String()
}

// writePage puts the report between the marks of a page. The page changes at once or not at all.
func writePage(path, report string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(old), beginMark)
	_, after, found := strings.Cut(rest, endMark)
	if !found {
		return fmt.Errorf("it needs the lines %q and %q", beginMark, endMark)
	}

	text := before + beginMark + "\n" + report + "\n" + endMark + after
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
