package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/budget"
)

// readEvents takes lines of the form "action test key value". It returns the results and the progress.
func readEvents(t *testing.T, lines ...string) (*results, string) {
	t.Helper()
	var events, progress bytes.Buffer
	for _, line := range lines {
		words := append(strings.SplitN(line, " ", 4), "", "", "")
		e := event{Action: words[0], Package: "p", Test: words[1], Key: words[2], Output: words[2], Value: words[3]}
		json.NewEncoder(&events).Encode(e)
	}

	r := newResults(&progress)
	if err := r.read(&events); err != nil {
		t.Fatal(err)
	}
	return r, progress.String()
}

func TestRowsGoToTheirTablesAndAMissedGoalFailsNothing(t *testing.T) {
	r, progress := readEvents(t,
		"run A", "attr A agent | a | 2 s | 1 s, missed |", "output A chatter", "pass A",
		"run B", "run B/sub", "attr B/sub overlord | b | 1 s | none |", "attr B/sub agent | c | 1 s | 2 s |",
		"pass B/sub", "pass B", "pass")
	const want = `
## The overlord

| what | measured | goal |
|---|---|---|
| b | 1 s | none |

## The agent

| what | measured | goal |
|---|---|---|
| a | 2 s | 1 s, missed |
| c | 1 s | 2 s |
`
	if got, err := r.formatTables(), r.check(); got != want || err != nil {
		t.Errorf("the tables are %s, with the error %v; want %s", got, err, want)
	}
	if strings.Contains(progress, "chatter") {
		t.Errorf("the progress has the output of a benchmark that passed: %s", progress)
	}
}

func TestPageKeepsLossesButNoGoalsOrLastRelease(t *testing.T) {
	r, _ := readEvents(t, "run A",
		"attr A peers | `copy` of a new file | 3 s | scp | 1 s | 3 | 2, missed |",
		"attr A traffic | `fetch` | 308 B | 10 KB | 2 MB | rsync | 100 B |",
		"attr A itself | run | 2 s | last release | 1 s | 2 | 1, missed |",
		"attr A agent | system calls for run | 110 | 120 |",
		"pass A")
	want := strings.ReplaceAll(`
## Beside other tools

| work | Dominion | the other tool | its time | ratio |
|---|---|---|---|---|
| 'copy' of a new file | 3 s | scp | 1 s | 3 |

## Bytes on a slow link

| work | Dominion | the other tool | its bytes |
|---|---|---|---|
| 'fetch' | 308 B | rsync | 100 B |
`, "'", "`")
	if got := r.formatPageTables("TestBench") + r.formatPageTables("TestDistant"); got != want {
		t.Errorf("the page has %s; want %s", got, want)
	}
	for _, text := range []string{"2, missed", "2 MB", "last release", "system calls"} {
		if got := r.formatTables(); !strings.Contains(got, text) {
			t.Errorf("the output of the run lacks %q: %s", text, got)
		}
	}
}

func TestPageHasOnlyItsRowsInItsOrder(t *testing.T) {
	const (
		copied = "| `copy` of a new file | 3 s | `scp` | 1 s | 3 |"
		ran    = "| `run -- true` | 2 s | `ssh` | 1 s | 2 |"
	)
	r, _ := readEvents(t, "run A",
		"attr A agent | stack | 1 MB | none |",
		"attr A peers | confd | 1 s | echo | 2 s | 0.5 | none |",
		"attr A peers "+copied+" none |",
		"attr A peers "+ran+" none |",
		"pass A")
	want := formatTable("Beside other tools", "| work | Dominion | the other tool | its time | ratio |", []string{ran, copied})
	if got := r.formatPageTables("TestBench"); got != want {
		t.Errorf("the page has %s; want %s", got, want)
	}
}

func TestPageLeavesOutDifferencesWithinTheNoise(t *testing.T) {
	r, _ := readEvents(t, "run A",
		"attr A peers | `run -- true` | 104 ms | ssh | 100 ms | 1.04"+budget.WithinNoise+" | 2 |",
		"attr A agent | private memory when idle | -160 KB"+budget.WithinNoise+" | 2 MB |",
		"pass A")
	got := r.formatPageTables("TestBench")
	if !strings.Contains(got, "| 104 ms | ssh | 100 ms | same |") || strings.Contains(got, "private memory") {
		t.Errorf("the page has %s; want no ratio and no difference", got)
	}
}

func TestWrongResultOrMissingRowFailsTheRun(t *testing.T) {
	const row, reason = "attr A agent | a |", "output A why"
	for want, lines := range map[string][]string{
		"A failed":          {"run A", row, reason, "fail A"},
		"A was skipped":     {"run A", row, reason, "skip A/sub", "pass A"},
		"A reported no row": {"run A", "attr A other value", reason, "pass A"},
		"A did not finish":  {"run A", row, reason},
		"p failed":          {"run A", row, "pass A", "output  why", "fail"},
		"no benchmark ran":  {"build-output  why"},
	} {
		r, progress := readEvents(t, lines...)
		if err := r.check(); err == nil || err.Error() != want || !strings.Contains(progress, "why") {
			t.Errorf("%q give %v and print %q; want %q and the reason", lines, err, progress, want)
		}
	}
}

func TestOnlyAWholeRunChangesThePage(t *testing.T) {
	const old = "before\n" + beginMark + "\nold\n\n" + endMark + "after\n"
	for name, c := range map[string]struct {
		opt        options
		failure    error
		page, want string
		fails      bool
	}{
		"whole":         {page: old, want: strings.Replace(old, "old", "new", 1)},
		"failed":        {failure: errors.New("wrong"), page: old, want: old, fails: true},
		"one benchmark": {opt: options{only: "Map"}, page: old, want: old},
		"trial":         {opt: options{trial: true}, page: old, want: old},
		"no end":        {page: beginMark, want: beginMark, fails: true},
		"no beginning":  {page: endMark, want: endMark, fails: true},
	} {
		c.opt.page = filepath.Join(t.TempDir(), "page.md")
		os.WriteFile(c.opt.page, []byte(c.page), 0o600)
		err := publish(c.opt, "new\n", c.failure)
		if got, _ := os.ReadFile(c.opt.page); string(got) != c.want || (err != nil) != c.fails {
			t.Errorf("%s: the page is %q, with the error %v; want %q", name, got, err, c.want)
		}
	}
}

// readPageRows returns the rows of a page as a run reports them, with "none" in the columns that the page omits.
func readPageRows(page string) *results {
	r := newResults(io.Discard)
	for _, l := range layouts {
		_, section, _ := strings.Cut(page, "\n## "+l.heading+"\n")
		_, section, _ = strings.Cut(section, "---|\n")
		section, _, _ = strings.Cut(section, "\n\n")
		for row := range strings.Lines(section) {
			cells := strings.Split(strings.Trim(row, "|\n"), "|")
			for i, column := range strings.Split(l.columns, " | ") {
				if contributorColumn.MatchString(column) {
					cells = slices.Insert(cells, i, " none ")
				}
			}
			r.addRow("A", l.table, "|"+strings.Join(cells, "|")+"|")
		}
	}
	return r
}

func TestPagesOfTheManualAreAsARunWritesThem(t *testing.T) {
	for prefix, name := range map[string]string{
		"TestBench": "performance.md", "TestDistant": "performance-distance.md", "TestScale": "performance-scale.md",
	} {
		text, err := os.ReadFile("../../../../../docs/reference/" + name)
		page := filepath.Join(t.TempDir(), name)
		if err := errors.Join(err, os.WriteFile(page, text, 0o600), writePage(page, "")); err != nil {
			t.Errorf("%s: %v", name, err)
		}

		r := readPageRows(string(text))
		if want := beginMark + r.formatPageTables(prefix) + "\n## The run\n"; !strings.Contains(string(text), want) {
			t.Errorf("%s lacks:\n%s", name, want)
		}
		for _, p := range pageTables[prefix] {
			for _, beginning := range p.rows {
				if one := (pageTable{rows: []string{beginning}}); one.pickRows(r.rows[p.table]) == nil {
					t.Errorf("%s has no row that begins with %q", name, beginning)
				}
			}
		}
	}
}

func TestProcessorIsDescribedWithItsSHAInstructions(t *testing.T) {
	for lscpu, want := range map[string]string{
		"Model name:  EPYC\nFlags: aes sha_ni\n":      "2 cores of EPYC, with SHA instructions",
		"Model name:  Xeon\nHypervisor vendor: KVM\n": "2 virtual cores of Xeon, without SHA instructions",
	} {
		if got := describeProcessor(lscpu, 2); got != want {
			t.Errorf("describeProcessor(%q) = %q; want %q", lscpu, got, want)
		}
	}
}

func TestVersionsLoseEpochAndRevision(t *testing.T) {
	for version, want := range map[string]string{"1:9.2p1-2+deb12u3": "9.2p1", "15+248": "15", "": unknown} {
		if got := findUpstreamVersion(version); got != want {
			t.Errorf("findUpstreamVersion(%q) = %q; want %q", version, got, want)
		}
	}
}
