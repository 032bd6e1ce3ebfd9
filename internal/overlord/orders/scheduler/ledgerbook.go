package scheduler

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// book has the runs of one version. It is stored with the state, and replaced with each change.
type book struct {
	Cursor  time.Time `json:"cursor"` // Each slot up to this time has a run.
	Open    []run     `json:"open,omitempty"`
	Closed  []summary `json:"closed,omitempty"`  // The newest is last.
	Missing string    `json:"missing,omitempty"` // These have missed the last run.
	Missed  int       `json:"missed,omitempty"`
}

// copyBook returns a book that may be changed.
func (e *entry) copyBook() *book {
	b := *e.book.Load()
	b.Open, b.Closed = slices.Clone(b.Open), slices.Clone(b.Closed)
	return &b
}

func (e *entry) setCursor(at time.Time) {
	b := e.copyBook()
	b.Cursor = at
	e.book.Store(b)
}

// findRun returns where the open run of a slot is, or would be.
func (b *book) findRun(slot time.Time) (at int, found bool) {
	return slices.BinarySearchFunc(b.Open, slot, func(r run, t time.Time) int { return r.Slot.Compare(t) })
}

func (b *book) addClosed(total summary, missing []string) {
	b.Closed = append(b.Closed, total)
	slices.SortFunc(b.Closed, func(x, y summary) int { return x.Slot.Compare(y.Slot) })
	b.Closed = b.Closed[max(0, len(b.Closed)-maxShown):]
	if len(b.Open) == 0 || b.Open[0].Slot.After(total.Slot) {
		b.Missing = target.Fold(missing)
	}
	if total.Counts.Unreachable > 0 {
		b.Missed++
	}
}

// countLate corrects the summaries of closed runs. standIns has what they have counted for the machines so far.
func (e *entry) countLate(results []schedules.Run, standIns map[string]call.Status) {
	b := e.copyBook()
	var back []string
	for _, r := range results {
		counted, wasCounted := standIns[r.Machine]
		if wasCounted && counted == call.Unreachable {
			back = append(back, r.Machine)
		}
		at := slices.IndexFunc(b.Closed, func(s summary) bool { return s.Slot.Equal(r.Slot) })
		if at < 0 {
			continue
		}

		s := &b.Closed[at]
		b.Missed -= min(s.Counts.Unreachable, 1)
		if wasCounted {
			s.Counts.Add(counted, -1)
		}
		s.add(r)
		b.Missed += min(s.Counts.Unreachable, 1)
	}
	slices.Sort(back)
	b.Missing = target.Fold(nameset.Subtract(unfold(b.Missing), back))
	e.book.Store(b)
}

// run is a slot whose results are awaited.
type run struct {
	Slot     time.Time `json:"slot"`
	Machines string    `json:"machines"` // These are expected. They are folded.

	summary summary
	awaited []string // They are sorted.
	heard   time.Time
}

// summary counts the results of a run.
type summary struct {
	Slot    time.Time   `json:"slot"`
	Counts  call.Counts `json:"counts"`
	Changed int         `json:"changed"`
}

func resultOf(r schedules.Run) call.Result {
	return job.FromMachine(call.Result{
		Machine: r.Machine, Code: r.Code, Detail: r.Detail, Output: r.Output, Cut: r.Cut, Took: job.Micros(r.TookUs),
	})
}

// countAs returns the status of a result in a summary, where Unreachable means missed.
func countAs(status call.Status, code call.Code) call.Status {
	if code == call.Expired {
		return call.Unreachable
	}
	return status
}

// isMissed reports whether a machine has not run a slot, and had no maintenance to excuse that.
func isMissed(r schedules.Run) bool {
	return countAs(resultOf(r).Status(), r.Code) == call.Unreachable
}

func (s *summary) add(r schedules.Run) {
	s.Counts.Add(countAs(resultOf(r).Status(), r.Code), 1)
	if r.Changed {
		s.Changed++
	}
	s.Counts.Targeted = max(s.Counts.Targeted, s.Counts.Done())
}

func (r *run) begin() *run {
	r.awaited = unfold(r.Machines)
	r.summary = summary{Slot: r.Slot, Counts: call.Counts{Targeted: len(r.awaited)}}
	return r
}

func (r *run) add(results []schedules.Run) {
	names := make([]string, len(results))
	for i, result := range results {
		names[i] = result.Machine
		r.summary.add(result)
	}
	slices.Sort(names)
	r.awaited, r.heard = nameset.Subtract(r.awaited, names), time.Now()
}
