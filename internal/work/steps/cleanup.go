package steps

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
)

// HasCleanup reports whether a step with Always follows another step, and really runs.
func (l *List) HasCleanup() bool {
	return !l.DryRun && slices.ContainsFunc(l.Steps[1:], func(s Step) bool { return s.Always })
}

// HasRunAny reports whether a step has run, or may have.
func HasRunAny(outcomes []Outcome) bool { return slices.ContainsFunc(outcomes, hasRun) }

// isCleanupMissing decides Outcome.CleanupMissing for the step that follows some outcomes.
func (l *List) isCleanupMissing(before []Outcome, o Outcome) bool {
	s := l.Steps[len(before)]
	switch {
	case !s.Always || l.DryRun || o.Earlier || len(before) == 0:
		return false
	case o.Status == NotRun:
		return HasRunAny(before)
	}
	return s.fails(o)
}

// ReadOutcomes returns what a machine's result says about each step, or nil if no step has run. It takes only the
// statuses from the machine. isCut reports that the output was dropped on its way.
func (p *Plan) ReadOutcomes(salt []byte, code call.Code, output []byte, isCut bool) (outcomes []Outcome) {
	told := ParseResult(output).Steps
	mayHaveRun := code == call.OK || code == call.Unknown || code.Unheard() || isCut
	if p.DryRun || len(told) != len(p.Steps) && !mayHaveRun {
		return nil
	}

	for i, s := range p.Steps {
		o := Outcome{ID: s.ID, Method: s.Call, Line: p.StepLine(i, salt), Status: Unknown}
		switch {
		case len(told) == len(p.Steps):
			o.Status, o.Earlier = told[i].Status, told[i].Earlier
		case code == call.OK && s.If == "" && !s.MayFail:
			o.Status = OK
		case code == call.OK:
			o.Status = Skipped // It was in order, but may not have run.
		}

		o.Sum = p.sumOf(o.Line, salt)
		o.CleanupMissing = p.isCleanupMissing(outcomes, o)
		outcomes = append(outcomes, o)
	}
	return outcomes
}

// KeyOf returns six hex digits that identify a step's method and arguments in any list. A private step shows no
// arguments, so its place counts instead.
func KeyOf(index int, o Outcome) string {
	text := o.Sum
	if strings.HasSuffix(o.Line, " (private)") {
		text += fmt.Sprint(" ", index, " ", o.ID)
	}
	return fmt.Sprintf("%.3x", sha256.Sum256([]byte(text)))
}

// NameOf names a step without its arguments.
func NameOf(index int, o Outcome) string {
	return fmt.Sprintf("step %d (%.60s)", index+1, cmp.Or(o.ID, o.Method))
}
