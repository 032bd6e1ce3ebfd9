package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// eventPrefix and a schedule's name give the name of its events.
const eventPrefix = "schedule-"

type problemKey struct{ schedule, machine string }

// eventScope has an event for each machine whose last run of a schedule had a problem. Keeper.writing guards it.
var eventScope = eventstore.Scope{Prefix: eventPrefix, IsForMachines: true, StoresKey: true, IsCached: true}

func (l *ledger) loadProblems(ctx context.Context) error {
	_, err := l.Events.LoadProblems(ctx, eventScope)
	return err
}

func findProblemKey(p *eventstore.OpenProblem) problemKey {
	return problemKey{schedule: strings.TrimPrefix(p.Name, eventPrefix), machine: p.Machine}
}

// describeProblem returns the value and the text of a result's event. The value is empty if all is well. The text
// quotes no error, since audit redact does not reach events.
func (e *entry) describeProblem(r schedules.Run) (value, text string) {
	run, see := "the run of "+phrase.StampOf(&r.Slot), "; see: dominion job results "+e.JobOf(r.Slot).String()
	name := func(is func(steps.Outcome) bool) string {
		var names []string
		for i, o := range steps.ParseResult(r.Output).Steps {
			if is(o) {
				names = append(names, fmt.Sprintf("step %d (%.60s)", i+1, cmp.Or(o.ID, o.Method)))
			}
		}
		return truncate.Marked(strings.TrimSuffix(" in "+strings.Join(names, ", "), " in "), event.MaxValue/2)
	}
	switch {
	case isMissed(r):
		return "missed", run + " was missed: " + r.Detail
	case r.Code != call.OK:
		value = "failed" + name(func(o steps.Outcome) bool { return o.Status == steps.Failed || o.Status == steps.Unknown })
		return value, run + " did not succeed (" + r.Code.String() + ")" + see
	case r.Changed && e.DryRun:
		return "drift" + name(steps.Outcome.Changed), run + " would change something" + see
	}
	return "", run + " was OK"
}

// raiseEvents raises an event for each machine whose newest result differs in kind from its last one.
func (l *ledger) raiseEvents(ctx context.Context, e *entry, results []schedules.Run) error {
	p := l.plan.Load()
	var problems []eventstore.Problem
	for _, r := range results {
		if newest := e.newest[r.Machine]; r.Slot.Unix() < newest && newest <= time.Now().Add(call.Tolerance).Unix() {
			continue
		}
		e.newest[r.Machine] = r.Slot.Unix()
		value, text := e.describeProblem(r)
		value = truncate.Line(value, event.MaxValue)
		isGone := r.Code == call.NoAnswer && l.isExcusedAsEphemeral(r.Machine, r.Slot)
		if r.Code == call.Stopped || isGone || !p.concerns(e.Name, r.Machine) {
			continue
		}

		switch key := (problemKey{e.Name, r.Machine}); {
		case value == "" || !p.isResting(r.Machine, time.Now()):
			l.dropDeferred(key)
			problems = append(problems, newProblem(key, value, text))
		case !isMissed(r):
			l.deferred[key.encode()] = failure{e.Name, r.Machine, value, text}
			l.deferrals++
		}
	}
	return l.Events.Sync(ctx, eventScope, problems, time.Now())
}

// failure is the event of a run that has failed during a maintenance.
type failure struct {
	Schedule string `json:"schedule"`
	Machine  string `json:"machine"`
	Value    string `json:"value"`
	Text     string `json:"text"`
}

func (key problemKey) encode() string { return key.schedule + " " + key.machine }

func (l *ledger) dropDeferred(key problemKey) {
	if _, found := l.deferred[key.encode()]; found {
		delete(l.deferred, key.encode())
		l.deferrals++
	}
}

// raiseDeferred raises the failures that have outlasted the maintenance of their machines.
func (l *ledger) raiseDeferred(ctx context.Context) error {
	p := l.plan.Load()
	var problems []eventstore.Problem
	var due []problemKey
	for _, f := range l.deferred {
		if p.isResting(f.Machine, time.Now()) {
			continue
		}

		key := problemKey{f.Schedule, f.Machine}
		due = append(due, key)
		if p.concerns(f.Schedule, f.Machine) {
			problems = append(problems, newProblem(key, f.Value, f.Text))
		}
	}

	if err := l.Events.Sync(ctx, eventScope, problems, time.Now()); err != nil {
		return err
	}
	for _, key := range due {
		l.dropDeferred(key)
	}
	return nil
}

// concerns reports whether a machine's problem with a schedule is still worth an event. That of a last run is.
func (p *plan) concerns(name, machine string) bool {
	e := p.findEntry(name)
	return e != nil && (nameset.Contains(e.allowed, machine) || nameset.Contains(e.pausedOn, machine) ||
		nameset.Contains(e.cloned, machine) || e.State == ended && p.via[machine] != "")
}

// closeVoidProblems closes the events that no run will close.
func (l *ledger) closeVoidProblems(ctx context.Context) error {
	p, scope := l.plan.Load(), eventScope
	scope.DescribeEnd = func(open *eventstore.OpenProblem) string {
		if key := findProblemKey(open); p.concerns(key.schedule, key.machine) {
			return ""
		}
		return "the machine no longer has the schedule"
	}
	return l.Events.Sync(ctx, scope, nil, time.Now())
}

func newProblem(key problemKey, value, text string) eventstore.Problem {
	level := event.Warning
	if value == "" {
		level = event.OK
	}
	return eventstore.Problem{Machine: key.machine, Name: eventPrefix + key.schedule, Level: level, Key: value, Text: text}
}
