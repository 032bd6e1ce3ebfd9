package steps

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/target"
)

const continuesPrefix = Method + " (continues "

// CutContinued takes the job that a list continues out of an order's line. job is empty if there is none.
func CutContinued(line string) (job, rest string) {
	if after, ok := strings.CutPrefix(line, continuesPrefix); ok {
		job, after, _ = strings.Cut(after, ")")
		return job, Method + after
	}
	return "", line
}

// sumOf covers no secret, since every operator can read it. Of a private list it covers the length instead.
func (p *Plan) sumOf(line string, salt []byte) string {
	if call.Private(salt) {
		line += fmt.Sprint(len(p.Steps))
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(line)))
}

// isSame reports whether a step has the method and the arguments of an earlier outcome.
func (p *Plan) isSame(i int, o Outcome) bool {
	line, private := p.StepLine(i, nil), call.NewSalt(true)
	asInFile := strings.Replace(line, errexit, "", 1) // The lists of stored jobs may lack it.
	return o.Sum == p.sumOf(line, nil) || o.Sum == p.sumOf(asInFile, nil) ||
		o.Sum == p.sumOf(p.StepLine(i, private), private)
}

// FindRollback returns the number of a cleanup step that has run only because the list had failed, or 0. The plan must
// have passed Check.
func (p *Plan) FindRollback(output []byte) int {
	failed := "" // It is the id of the step that has failed.
	outcomes := ParseResult(output).Steps
	for i, o := range outcomes[:min(len(outcomes), len(p.Steps))] {
		when := p.calls[i].when
		readsFailure := when.reads("failed") || failed != "" && (when.reads("status", failed) || when.reads("steps", failed))
		if hasRun(o) && readsFailure {
			return i + 1
		}
		if p.Steps[i].fails(o) {
			failed = cmp.Or(failed, o.ID)
		}
	}
	return 0
}

// CanContinue reports whether a machine's output has steps that are done, and none that ran after the last failure.
func CanContinue(output []byte) bool {
	outcomes := ParseResult(output).Steps
	for i, o := range slices.Backward(outcomes) {
		if hasRun(o) {
			return o.Status != OK && i > 0 || i+1 < len(outcomes) && outcomes[i+1].Status == NotRun
		}
	}
	return false
}

// FindForgottenStep returns the numbers of a step that a machine's earlier output has left undone, and of the step
// whose change it waits for. That change is made, so the whole list would skip the step. They are 0 if there is none.
// The plan must have passed Check.
func (p *Plan) FindForgottenStep(output []byte) (undone, changed int) {
	earlier := ParseResult(output)
	if earlier.DryRun || p.FindRollback(output) > 0 {
		return 0, 0
	}
	outcomes := earlier.Steps[:min(len(earlier.Steps), len(p.Steps))]
	for i, o := range outcomes {
		if o.Status != NotRun && !p.Steps[i].fails(o) {
			continue
		}
		for k, before := range outcomes[:i] {
			isMade := before.Status == OK && before.Changed() && p.isSame(k, before)
			if isMade && p.calls[i].when.reads("steps", before.ID, "changed") && p.Steps[k].Call != "service.restart" {
				return i + 1, k + 1
			}
		}
	}
	return 0, 0
}

// StartAtFailure lets machines begin at the step that failed in their earlier output, and returns that step's index.
// The plan must have passed Check.
func (p *Plan) StartAtFailure(machines []string, output []byte) (int, error) {
	earlier := ParseResult(output)
	if earlier.DryRun {
		return 0, call.Errorf(call.Invalid, "that job was a dry run, so none of its steps is done")
	}
	before, from := earlier.Steps, 0
	for ; from < len(before); from++ {
		o := before[from]
		const changed = "step %d of that job was %.200q, and the file now has a different step there, or that step's " +
			"files have changed; omit --from-failed"
		if from == len(p.Steps) || o.ID != p.Steps[from].ID || o.Method != p.Steps[from].Call {
			return 0, call.Errorf(call.Invalid, changed, from+1, o.Line)
		}
		if o.Status == NotRun || p.Steps[from].fails(o) {
			break
		}
		if !p.isSame(from, o) {
			return 0, call.Errorf(call.Invalid, changed, from+1, o.Line)
		}
		members := membersOf(o.Result)
		maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool {
			return o.ID == "" || !slices.ContainsFunc(p.calls, func(c plannedCall) bool {
				return c.when.reads("steps", o.ID, name) || c.until.reads("steps", o.ID, name)
			})
		})
		before[from] = Outcome{Status: o.Status, Result: encode(members), Cut: o.Cut}
	}
	if from == 0 {
		return 0, nil
	}
	if from == len(p.Steps) {
		return 0, call.Errorf(call.Invalid, "no steps are left to run on %s", target.Fold(machines))
	}
	text := string(encode(before[:from]))
	if at := slices.IndexFunc(p.Starts, func(s Start) bool { return string(encode(s.Before)) == text }); at >= 0 {
		p.Starts[at].Machines += "," + target.Fold(machines)
	} else {
		p.Starts = append(p.Starts, Start{target.Fold(machines), before[:from]})
	}
	return from, nil
}
