package cleanups

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/work/steps"
)

// eventPrefix and the key of a step give the name of its event. Its value is the job. No maintenance holds back an
// event whose name begins with "dominion.".
const eventPrefix = "dominion.cleanup-"

// maxEvents bounds a machine's open events together with those of the last hour, since it can invent results.
const maxEvents = 4 * steps.MaxSteps

// report is what one result says about one machine.
type report struct {
	machine   string
	job       call.JobID
	continues string // continues is the job whose failed steps this one repeats, or empty.
	code      call.Code
	outcomes  []steps.Outcome

	mayOpen, isLate, isCut bool
}

// decideEvents returns the events that follow from the report. history has the machine's earlier events of cleanup.
func (r report) decideEvents(history []store.Event, now time.Time) (news []store.Event) {
	open, raised, room := make(map[string]store.Event), make(map[string]bool), maxEvents
	for _, e := range history {
		if e.Open {
			open[e.Name] = e
		}
		if e.Open || now.Sub(e.Received) < time.Hour {
			room--
		}
		raised[e.Name] = raised[e.Name] || e.Value == r.job.String()
	}

	deciding := r.findDecidingSteps()
	for _, name := range slices.Sorted(maps.Keys(deciding)) {
		i, level := deciding[name], r.chooseLevel()
		old, isOpen := open[name]
		isNew := !isOpen && r.mayOpen && !raised[name] && len(news) < room
		if r.outcomes[i].CleanupMissing && (isNew || isOpen && old.Level < int(level)) {
			news = append(news, r.newEvent(name, level, r.describeMissing(i, name), now))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(open)) {
		i, hasStep := deciding[name]
		switch {
		case hasStep && r.outcomes[i].CleanupMissing:
		case hasStep && !r.isOlderThan(open[name]):
			text := fmt.Sprintf("cleanup is done: %s of job %s has succeeded", steps.NameOf(i, r.outcomes[i]), r.job)
			news = append(news, r.newEvent(name, event.OK, text, now))
		case r.settles(open[name]):
			news = append(news, r.newEvent(name, event.OK, "no cleanup is missing after job "+r.job.String(), now))
		}
	}
	return news
}

// findDecidingSteps returns, by the name of its event, the last of equal steps that has succeeded or is missing.
func (r report) findDecidingSteps() map[string]int {
	deciding := make(map[string]int)
	for i, o := range r.outcomes {
		if o.CleanupMissing || o.Status == steps.OK && !o.Earlier {
			deciding[eventPrefix+steps.KeyOf(i, o)] = i
		}
	}
	return deciding
}

// chooseLevel returns Unknown if a late result may still show that all is well.
func (r report) chooseLevel() event.Level {
	if r.code.Unheard() {
		return event.Unknown
	}
	return event.Critical
}

func (r report) isOlderThan(e store.Event) bool {
	job, err := call.ParseJobID(e.Value)
	return r.isLate && err == nil && r.job.Time().Before(job.Time())
}

// settles reports whether the result closes an event without its step: a corrected list has continued its job, or the
// late result of its job needs no cleanup.
func (r report) settles(e store.Event) bool {
	if e.Value == r.continues {
		return r.code == call.OK && steps.HasRunAny(r.outcomes)
	}
	mayHaveRun := steps.HasRunAny(r.outcomes) || r.code == call.Unknown || r.code.Unheard() || r.isCut
	return e.Value == r.job.String() && e.Level == int(event.Unknown) && (r.code == call.OK || !mayHaveRun)
}

// describeMissing quotes neither arguments nor errors, since audit redact does not reach events.
func (r report) describeMissing(i int, name string) string {
	format := "cleanup may be missing: the outcome of %s of job %s is unknown"
	switch r.outcomes[i].Status {
	case steps.NotRun:
		format = "cleanup is missing: %s of job %s did not run"
	case steps.Failed:
		format = "cleanup is missing: %s of job %s failed"
	}
	return fmt.Sprintf(format+"; run that step again, or fix the machine and run: dominion events close %s %s",
		steps.NameOf(i, r.outcomes[i]), r.job, r.machine, name)
}

func (r report) newEvent(name string, level event.Level, text string, now time.Time) store.Event {
	return store.Event{
		Source: eventstore.OwnSource, Machine: r.machine, Name: name, Level: int(level),
		Text: truncate.Line(text, event.MaxText), Value: r.job.String(), Time: now, Since: now, Received: now,
	}
}
