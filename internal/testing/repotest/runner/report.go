package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/internal/testing/fleettest/night"
)

// maxNightPart is the time after which the summary asks for a part of the night to be split.
const maxNightPart = 25 * time.Minute

// A report gathers the outcomes of a run. It is safe for concurrent use.
type report struct {
	name string

	mu                               sync.Mutex
	events                           *bufio.Writer
	costs                            []cost
	notes, problems                  []string // These are lines of the summary.
	passed, failed, skipped, atNight int
	repeated                         int
}

// writeReport lets run fill a report, and writes its files. It returns errFailed if a test failed or none ran.
func writeReport(ctx context.Context, name string, run func(*report) error) error {
	events, err := os.Create(".test/" + name + ".json")
	if err != nil {
		return err
	}
	defer events.Close()

	r, began := &report{name: name, events: bufio.NewWriter(events)}, time.Now()
	err = run(r)
	switch {
	case ctx.Err() != nil:
		r.addFailure("interrupted")
	case err != nil:
		r.addFailure(err.Error())
	case r.passed+r.failed+r.skipped == 0:
		r.addFailure("no test ran")
	}

	summary, err := os.OpenFile(".test/summary", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	text := r.formatSummary(time.Since(began))
	fmt.Print("\n", text)
	_, err = summary.WriteString(text)
	err = errors.Join(err, summary.Close(), r.events.Flush(), os.WriteFile(".test/"+name+".cpu", r.formatCosts(), 0o600))
	if err == nil && r.failed > 0 {
		return errFailed
	}
	return err
}

func (r *report) recordEvent(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = json.NewEncoder(r.events).Encode(e) // Flush returns the error.
}

func (r *report) showProgress(action, title string, seconds float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Println(formatVerdict(action, title, seconds))
}

func (r *report) addCost(c cost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.costs = append(r.costs, c)
}

// addOutcome counts the tests of a process, and prints the output of those that failed.
func (r *report) addOutcome(o *outcome) {
	r.addCost(o.cost)
	r.mu.Lock()
	defer r.mu.Unlock()

	if o.verdict() == fail {
		printFailures(o)
		for _, res := range o.causes() {
			r.addFailure(describeFailure(o, res))
		}
		if len(o.causes()) == 0 {
			r.addFailure(o.title + ": " + o.err.Error())
		}
	}
	for _, res := range o.results {
		switch {
		case res.failed(), res.name == "", res.action == pause:
		case res.action == skip:
			r.addSkip(res)
		default:
			r.addPass(res)
		}
	}
}

// addRepetition records the first failure of a test that runs again.
func (r *report) addRepetition(first *outcome) {
	r.addCost(first.cost)
	r.mu.Lock()
	defer r.mu.Unlock()

	r.repeated++
	printFailures(first)
	for _, res := range first.causes() {
		r.problems = append(r.problems, "REPEATED "+describeFailure(first, res))
	}
}

// printFailures prints the output of the failed tests. If none has failed, the reason is outside the tests.
func printFailures(o *outcome) {
	fmt.Print(o.stray)
	for _, res := range o.results {
		if res.failed() || res.name == "" && len(o.failures()) == 0 {
			fmt.Print(res.output.String())
		}
	}
}

func (r *report) addFailure(text string) {
	r.failed++
	r.problems = append(r.problems, "FAILED "+text)
}

// addPass keeps a test's figures for the summary, except in the runs of the first tier.
func (r *report) addPass(res *result) {
	r.passed++
	if r.name == string(unitTier) || r.name == quickRun {
		return
	}
	for _, message := range res.messages() {
		if figure, ok := strings.CutPrefix(message, "figure: "); ok {
			r.notes = append(r.notes, figure)
		}
	}
}

// isBeyondSetup matches the reasons for a skip that tools/setup.sh cannot remove. A reason that names root is
// none of them: these tests run as root, so the tool beside it is missing.
var isBeyondSetup = matchAny(
	`this kernel`, `in the kernel`, `this machine`, `this host`, `cgroup`, `namespace`, `file system`,
	`pseudo-terminals`, `IPv6`, `CAP_NET_RAW`, `micromamba`,
)

// addSkip names a skipped test. With CI=true, make test may skip nothing, and other runs nothing for a missing tool.
func (r *report) addSkip(res *result) {
	reason := "it gives no reason"
	if messages := res.messages(); len(messages) > 0 {
		reason = messages[len(messages)-1]
	}

	isUnit := r.name == string(unitTier)
	switch {
	case reason == night.Reason && !isUnit:
		r.atNight++
	case os.Getenv("CI") == "true" && (isUnit || !isBeyondSetup(reason)):
		r.addFailure(res.title() + ": with CI=true it may not be skipped: " + reason)
	default:
		r.skipped++
		r.notes = append(r.notes, "skipped "+res.title()+": "+reason)
	}
}

// givesReason matches the line at which a script failed, and the reason that a machine gave.
var givesReason = matchAny(`FAIL: testdata/`, `"reason": `)

// describeFailure returns the name of a test with the first and last of its complaints.
func describeFailure(o *outcome, res *result) string {
	const maxLines, linesPerMessage = 12, 6

	lines, left := []string{res.title()}, 0
	if res.action != fail {
		lines[0] += fmt.Sprint(": it did not finish: ", cmp.Or(o.err, errors.New("exit status 0")))
	}
	for line := range strings.SplitSeq(res.output.String(), "\n") {
		message := messageStart.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "    testscript.go:"): // A script's log begins with its environment.
			left = 0
		case message != nil && !isNote(message[1]), hasCrash(line):
			left = linesPerMessage
		case !strings.HasPrefix(line, "        "):
			left = 0
		}
		if left > 0 || givesReason(line) {
			lines = append(lines, fmt.Sprintf("%.300s", line))
			left--
		}
	}
	if len(lines) > maxLines {
		lines = slices.Replace(lines, maxLines/2, len(lines)-maxLines/2, "    …")
	}
	return strings.Join(lines, "\n")
}

func (r *report) formatSummary(took time.Duration) string {
	var cpu time.Duration
	for _, c := range r.costs {
		cpu += c.cpu
	}

	lines := slices.Concat(r.notes, r.problems)
	if strings.HasPrefix(r.name, "night-") && took > maxNightPart {
		lines = append(lines, "this part takes over 25 minutes; split it in internal/testing/repotest/runner/plan.go")
	}
	if r.atNight > 0 {
		lines = append(lines, fmt.Sprintf("%d subtests run only in make night", r.atNight))
	}
	lines = append(lines,
		fmt.Sprintf("%s, %s of CPU, %d repeated; all output is in .test/%s.json",
			took.Round(time.Second), cpu.Round(time.Second), r.repeated, r.name),
		fmt.Sprintf("%d passed, %d failed, %d skipped", r.passed, r.failed, r.skipped))

	prefix := r.name + ": "
	return prefix + strings.Join(lines, "\n"+prefix) + "\n"
}

// formatCosts lists builds and tests, the most expensive first.
func (r *report) formatCosts() []byte {
	slices.SortFunc(r.costs, func(a, b cost) int { return cmp.Compare(b.cpu, a.cpu) })
	table := []byte("  CPU s  wall s\n")
	for _, c := range r.costs {
		table = fmt.Appendf(table, "%7.1f %7.1f  %s\n", c.cpu.Seconds(), c.wall.Seconds(), c.title)
	}
	return table
}
