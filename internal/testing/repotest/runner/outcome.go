package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"dominion/internal/testing/fleettest/wait"
)

// These are actions of events. A parallel test pauses until its turn.
const (
	pause = "pause"
	pass  = "pass"
	fail  = "fail"
	skip  = "skip"
)

// outputDelay is how long the output of a process may stay open after its exit.
const outputDelay = 30 * time.Second

// An event is a line of go test -json; see go doc test2json.
type event struct {
	Action  string
	Package string  `json:",omitempty"`
	Test    string  `json:",omitempty"`
	Output  string  `json:",omitempty"`
	Elapsed float64 `json:",omitempty"`
}

// A result belongs to a test, to a subtest, or to a package if its name is empty.
type result struct {
	pkg, name string
	action    string // action is the last one that changed its state.
	output    strings.Builder
}

// failed is also true for a test that was running when its process died.
func (r *result) failed() bool { return r.action != pass && r.action != skip && r.action != pause }

func (r *result) title() string {
	return strings.TrimSpace(strings.TrimPrefix(r.pkg, "dominion/") + " " + r.name)
}

var (
	// messageStart matches the first line of what a test has logged or reported. It may follow other output.
	messageStart = regexp.MustCompile(`    [\w.-]+\.(?:go|s):\d+: (.*)`)
	// isNote matches the messages that are known not to be failures.
	isNote = matchAny(`^(promise|figure): `, `^DOMINION_SEED=`, `^the end of the log`, `^what systemd said`,
		`^the page shows`, `^the terminal of`, `^the last try printed`)
	// hasCrash matches what the runtime prints about a bug.
	hasCrash = matchAny(`panic: `, `fatal error: `, `DATA RACE`, `SIGSEGV: `, `ThreadSanitizer: `)
)

// messages returns the first line of each message of the test.
func (r *result) messages() []string {
	var lines []string
	for _, match := range messageStart.FindAllStringSubmatch(r.output.String(), -1) {
		lines = append(lines, match[1])
	}
	return lines
}

// complaints returns the messages that may be errors.
func (r *result) complaints() []string { return slices.DeleteFunc(r.messages(), isNote) }

// A cost is what a process took. Its CPU time includes the descendants that it waited for.
type cost struct {
	title     string
	wall, cpu time.Duration
}

func measureCost(title string, cmd *exec.Cmd, began time.Time) cost {
	c := cost{title: title, wall: time.Since(began)}
	if cmd.ProcessState != nil {
		c.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return c
}

// An outcome is everything that one process has reported.
type outcome struct {
	cost
	results []*result
	stray   string // stray is the output outside packages, such as the compiler's.
	err     error  // err is set unless the exit status was 0.
}

// collectOutcome runs a command that prints events, and passes each one to observe as it arrives.
func collectOutcome(title string, cmd *exec.Cmd, observe func(event)) *outcome {
	var stderr bytes.Buffer
	events, stdout := io.Pipe()
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	cmd.WaitDelay = outputDelay

	o, began := new(outcome), time.Now()
	go func() { // readEvents waits for it.
		o.err = cmd.Run()
		stdout.CloseWithError(io.EOF)
	}()
	o.readEvents(events, observe)

	o.stray += stderr.String()
	o.cost = measureCost(title, cmd, began)
	return o
}

func (o *outcome) readEvents(from io.Reader, observe func(event)) {
	byName := map[[2]string]*result{}
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)}
		}
		if e.Package == "" {
			o.stray += e.Output
			continue
		}
		observe(e)

		name := [2]string{e.Package, e.Test}
		if byName[name] == nil {
			byName[name] = &result{pkg: e.Package, name: e.Test}
			o.results = append(o.results, byName[name])
		}
		byName[name].output.WriteString(e.Output)
		if slices.Contains([]string{pass, fail, skip, pause, "cont"}, e.Action) {
			byName[name].action = e.Action
		}
	}
}

// requireResults turns a success into a failure if the binary lacks one of the tests. An example without output is only
// compiled.
func (o *outcome) requireResults(tests []test) {
	for _, t := range tests {
		ran := slices.ContainsFunc(o.results, func(r *result) bool { return r.name == t.name })
		if o.err == nil && !ran && !strings.HasPrefix(t.name, "Example") {
			o.err = fmt.Errorf("%s did not run; check its build tags and TestMain", t)
		}
	}
}

// requirePasses turns the success of a repetition into a failure if it has skipped what failed before.
func (o *outcome) requirePasses(before []*result) {
	for _, first := range before {
		passed := slices.ContainsFunc(o.results, func(r *result) bool { return r.name == first.name && r.action == pass })
		if o.err == nil && !passed {
			o.err = fmt.Errorf("%s was skipped when it was repeated", first.name)
		}
	}
}

// causes returns the failures that are not merely those of a test below them.
func (o *outcome) causes() []*result {
	return slices.DeleteFunc(o.failures(), func(r *result) bool {
		return o.hasFailedBelow(r) && len(r.complaints()) == 0 && !hasCrash(r.output.String())
	})
}

func (o *outcome) failures() []*result {
	return slices.DeleteFunc(slices.Clone(o.results), func(r *result) bool { return !r.failed() })
}

func (o *outcome) verdict() string {
	if o.err != nil || len(o.failures()) > 0 {
		return fail
	}
	return pass
}

// hasFailedBelow reports whether a test of a package, or a subtest of a test, has failed.
func (o *outcome) hasFailedBelow(parent *result) bool {
	return slices.ContainsFunc(o.failures(), func(r *result) bool {
		return r != parent && r.pkg == parent.pkg && (parent.name == "" || strings.HasPrefix(r.name, parent.name+"/"))
	})
}

// onlyTimedOut reports whether the process failed, and only because tests ran out of time. go test does not tell an
// error from a log line, so each unknown message of a failed test counts as a wrong result.
func (o *outcome) onlyTimedOut() bool {
	failures := o.failures()
	for _, r := range failures {
		if r.action != fail || hasCrash(r.output.String()) {
			return false
		}
		complaints := r.complaints()
		if len(complaints) == 0 && !o.hasFailedBelow(r) {
			return false
		}
		for _, complaint := range complaints {
			if !strings.HasPrefix(complaint, wait.TimedOut) {
				return false
			}
		}
	}
	return len(failures) > 0
}
