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
}

// A page leaves out what only contributors compare: goals, the last release, and costs inside the program.
var (
	contributorColumn = regexp.MustCompile(`^(goal|last release)$`)
	contributorRow    = regexp.MustCompile(
		`last release|^\| (system calls|syncs|checks of|storing|CPU (of|for)|round trips to|handshakes|the top's CPU)`)
)

// mainRows are the beginnings of the ten rows with which the page of make bench starts, with the other tool of each.
var mainRows = [][2]string{
	{"`run -- true`", "`ssh`"},
	{"`run -- true`", "`ssh`, new connection"},
	{"`run -- echo ok`", "`clush`"},
	{"`run --batch 1", "a loop of `ssh`"},
	{"`copy` of a new file", "`scp`"},
	{"`copy` of 100 MB to 10 machines", "`clush --copy`"},
	{"`copy` of 5,000 new files", "`rsync -a`"},
	{"the same with nothing changed", "`rsync -ac`"},
	{"`fetch` of that tree", "`rsync -a`"},
	{"`forward` of 256 MiB from", "`ssh -L`"},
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
func (r *results) formatPageTables() string {
	var text strings.Builder
	for _, l := range layouts {
		header := l.dropContributorCells("| " + l.columns + " |")
		rows := l.selectPageRows(r.rows[l.table])
		if first, rest := splitMainRows(rows); len(first) == len(mainRows) {
			text.WriteString(formatTable("Ten comparisons", header, first))
			rows = rest
		}
		text.WriteString(formatTable(l.heading, header, rows))
	}
	return text.String()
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

// splitMainRows returns the rows of mainRows in their order, and all others.
func splitMainRows(rows []string) (first, rest []string) {
	rest = slices.Clone(rows)
	for _, wanted := range mainRows {
		i := slices.IndexFunc(rest, func(row string) bool {
			return strings.HasPrefix(row, "| "+wanted[0]) && strings.Contains(row, "| "+wanted[1]+" |")
		})
		if i >= 0 {
			first = append(first, rest[i])
			rest = slices.Delete(rest, i, i+1)
		}
	}
	return first, rest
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
