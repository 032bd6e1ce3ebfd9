package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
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
		"work | Dominion | goal | last release | the other tool | its round trips | ratio of times",
	},
	{budget.Traffic, "Bytes on a slow link", "work | Dominion | goal | last release | the other tool | its bytes"},
	{budget.Itself, "Dominion beside itself", "work | time | compared with | its time | ratio | goal"},
	{budget.Overlord, "The overlord", valueColumns},
	{budget.Agent, "The agent", valueColumns},
	{budget.Transfers, "Copies, terminals and tunnels", valueColumns},
	{budget.Console, "The console and the command line", valueColumns},
	{budget.Provisioning, "Provisioning and confd", valueColumns},
	{budget.LargeFleet, "19,000 machines at one overlord", "work | time | the overlord's CPU | its memory"},
	{budget.Groups, "The overlord of 19,000 machines with 20 dynamic groups", valueColumns},
	{
		budget.LargeTree, "95,000 machines below five sub-overlords",
		"work | time | the top's CPU | its memory | CPU of the five | largest of them",
	},
	{
		budget.Costs, "Everything with 19,000 machines, by CPU for each MB of the answer",
		"work | answer | time | CPU: client; overlord | for each MB | memory | for each MB | growth: CPU; memory",
	},
}

// A page leaves out what only contributors compare: goals, the last release, and costs inside the program.
var (
	contributorColumn = regexp.MustCompile(`^(goal|last release)$`)
	contributorRow    = regexp.MustCompile(
		`last release|^\| (system calls|syncs|checks of|storing|CPU (of|for)|round trips to|handshakes|the top's CPU)`)
)

// A pageTable is the part of a table that a page shows.
type pageTable struct {
	table budget.Table
	rows  []string // rows are expressions for the beginnings of the rows, in the page's order. Nil means all rows.
}

// pageTables has the tables of each page, by the prefix of its benchmarks. The output of a run has all the others.
var pageTables = map[string][]pageTable{
	"TestBench": {
		{table: budget.Peers, rows: []string{
			"`run -- true`",
			"`run -- echo ok`",
			"`run --batch 1",
			"`copy` of a new file",
			"`copy` of .* without SHA",
			"`copy` of 100 MB to 10 machines",
			"`copy` of 5,000 new files.*`rsync -a`",
			"the same with nothing changed",
			"`fetch` of that tree",
			"`copy` of 5,000 directories",
			"`fetch` of those directories",
			"`copy --validate",
			"`copy --template`.* a change",
			"`copy --template`.* no change",
			"`forward` of 256 MiB from",
			"confd's reply to a role query.*`ganeti-confd`",
		}},
		{table: budget.Overlord, rows: []string{
			"signed and stored", "order that", "a standby host takes over", "an idle minute", "its private memory then",
		}},
		{table: budget.Agent, rows: []string{"private memory when idle"}},
	},
	"TestDistant": {
		{table: budget.RoundTrips},
		{table: budget.Traffic, rows: []string{"`copy`", "`fetch`"}},
	},
	"TestScale": {{table: budget.LargeFleet}, {table: budget.Groups}, {table: budget.LargeTree}},
}

// ratioWithinNoise matches a cell whose ratio says nothing.
var ratioWithinNoise = regexp.MustCompile(`\| [\d.]+` + regexp.QuoteMeta(budget.WithinNoise))

// formatTables returns all rows and columns, for the output of the run.
func (r *results) formatTables() string {
	var text strings.Builder
	for _, l := range layouts {
		text.WriteString(formatTable(l.heading, "| "+l.columns+" |", r.rows[l.table]))
	}
	return text.String()
}

// formatPageTables returns the rows and columns that a user compares, whether Dominion wins or loses.
func (r *results) formatPageTables(prefix string) string {
	var text strings.Builder
	for _, p := range pageTables[prefix] {
		l := findLayout(p.table)
		header := l.dropContributorCells("| " + l.columns + " |")
		rows := l.selectPageRows(p.pickRows(r.rows[p.table]))
		text.WriteString(formatTable(l.heading, header, rows))
	}
	return text.String()
}

func findLayout(table budget.Table) layout {
	return layouts[slices.IndexFunc(layouts, func(l layout) bool { return l.table == table })]
}

// selectPageRows also leaves out each difference that is within the noise.
func (l layout) selectPageRows(all []string) (rows []string) {
	for _, row := range all {
		row = ratioWithinNoise.ReplaceAllString(row, "| same")
		if !contributorRow.MatchString(row) && !strings.Contains(row, budget.WithinNoise) {
			rows = append(rows, l.dropContributorCells(row))
		}
	}
	return rows
}

func (p pageTable) pickRows(all []string) (rows []string) {
	if p.rows == nil {
		return all
	}
	for _, beginning := range p.rows {
		wanted := regexp.MustCompile(`^\| ` + beginning)
		for _, row := range all {
			if wanted.MatchString(row) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

func (l layout) dropContributorCells(row string) string {
	columns := strings.Split(l.columns, " | ")
	var kept []string
	for i, cell := range strings.SplitN(strings.Trim(row, "|"), "|", len(columns)) {
		if !contributorColumn.MatchString(columns[i]) {
			kept = append(kept, cell)
		}
	}
	return "|" + strings.Join(kept, "|") + "|"
}

// formatTable returns a table in Markdown, or nothing if it has no rows.
func formatTable(heading, header string, rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	rule := strings.Repeat("---|", strings.Count(header, "|")-1)
	return fmt.Sprintf("\n## %s\n\n%s\n|%s\n%s\n", heading, header, rule, strings.Join(rows, "\n"))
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

	text := before + beginMark + "\n" + strings.TrimPrefix(report, "\n") + "\n" + endMark + after
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
