package scheduler

import (
	"context"
	"strings"
	"time"

	"dominion/internal/overlord/shared/core"
)

// measured is what /metrics says about one schedule.
type measured struct {
	state    string
	lastRun  summary        // lastRun is the newest closed run of any version. Its slot is zero if there is none.
	problems map[string]int // problems counts machines by the first word of their event's value.
}

// newProblemCounts has each first word of describeProblem's values.
func newProblemCounts() map[string]int { return map[string]int{"failed": 0, "missed": 0, "drift": 0} }

// publishMetrics copies the state for scrapes and notices, which must not wait for the store.
func (l *ledger) publishMetrics() {
	if l.Parent != nil { // The top overlord reports for the whole tree.
		return
	}

	p, all := l.plan.Load(), make(map[string]*measured)
	for _, e := range p.entries { // The newest version of a name comes last.
		m := all[e.Name]
		if m == nil {
			m = &measured{problems: newProblemCounts()}
			all[e.Name] = m
		}
		m.state = e.State
		if closed := e.book.Load().Closed; len(closed) > 0 && closed[len(closed)-1].Slot.After(m.lastRun.Slot) {
			m.lastRun = closed[len(closed)-1]
		}
	}

	for open := range l.Events.ListProblems(eventScope) {
		key := findProblemKey(open)
		if m := all[key.schedule]; m != nil && m.state == active && !p.isResting(key.machine, time.Now()) {
			kind, _, _ := strings.Cut(open.Key, " ")
			m.problems[kind]++
		}
	}
	l.metrics.Store(&all)
}

// countFailures counts the machines whose last run of a schedule has failed, except those in maintenance.
func (l *ledger) countFailures(name string) int {
	if all := l.metrics.Load(); all != nil && (*all)[name] != nil {
		return (*all)[name].problems["failed"]
	}
	return 0
}

// collectMetrics gives the totals to everybody, since they only count events.
func (l *ledger) collectMetrics(_ context.Context, s *core.Scrape) {
	all := l.metrics.Load()
	if all == nil {
		return
	}

	totals := newProblemCounts()
	for name, m := range *all {
		for kind, n := range m.problems {
			totals[kind] += n
		}
		if s.MayReadJobs && m.state != stopped {
			m.addSeries(s, name)
		}
	}

	add := s.Gauge("dominion_schedules_problems",
		"Machines, including those below sub-overlords, whose last run had a problem, summed over the active "+
			"schedules.", "problem")
	for kind, n := range totals {
		add(float64(n), kind)
	}
}

func (m *measured) addSeries(s *core.Scrape, name string) {
	s.Gauge("dominion_schedule_state", "1 for the current state of the schedule.", "schedule",
		"state")(1, name, m.state)

	addProblem := s.Gauge("dominion_schedule_problems",
		"Machines, including those below sub-overlords, whose last run of the schedule had a problem.", "schedule",
		"problem")
	if m.state == active {
		for kind, n := range m.problems {
			addProblem(float64(n), name, kind)
		}
	}

	if m.lastRun.Slot.IsZero() {
		return
	}
	addTime := s.Gauge("dominion_schedule_last_run_timestamp_seconds",
		"When the last finished run was due.", "schedule")
	addTime(float64(m.lastRun.Slot.Unix()), name)

	addResult := s.Gauge("dominion_schedule_last_run_machines",
		"Machines, including those below sub-overlords, by their result in the last finished run.", "schedule",
		"result")
	counts := m.lastRun.Counts
	addResult(float64(counts.Answered), name, "ok")
	addResult(float64(counts.Failed), name, "failed")
	addResult(float64(counts.Unreachable), name, "missed")
	addResult(float64(counts.Skipped), name, "skipped")
}
