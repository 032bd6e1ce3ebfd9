package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/plainjson"
	"dominion/internal/work/steps"
)

// SlotRun says for which slot a list runs.
type SlotRun struct {
	Schedule string    `json:"schedule"`
	Name     string    `json:"name"`
	Owner    string    `json:"owner"` // This overlord has the job.
	Slot     time.Time `json:"slot"`
	Output   []byte    `json:"output"`             // It is the digest of the schedule's last output.
	Began    int64     `json:"began_ns,omitempty"` // Began is schedules.Run.Began.
}

// dropSameOutput keeps only an output that has failed, has changed something, or is new. s may be nil.
func (s *SlotRun) dropSameOutput(r *fleetpb.Result) {
	if s == nil {
		return
	}
	sum := sha256.Sum256(r.Output)
	if r.Code == 0 && bytes.Equal(sum[:], s.Output) && !steps.ParseResult(r.Output).Changed {
		r.Output, _ = plainjson.Marshal(steps.Result{Same: true}) // It has only booleans.
	}
	s.Output = sum[:]
}

// Finisher keeps the result of a list that the machine has started by itself. An error is only logged.
type Finisher func(r *fleetpb.Result) error

// StartSteps runs a list of NewStepWork that has a slot, unless it has to wait beyond expiry. useSlot is called when
// its turn has come, and its error keeps the list from starting. If the agent stops first, neither function is called.
func (a *Agent) StartSteps(
	ctx context.Context, w *Work, due, expiry time.Time, useSlot func() error, finish Finisher,
) error {
	w.states = slotStates{useSlot, finish}
	w.timeout, w.verdict.order.Expiry = w.verdict.steps.Timeout, expiry
	w.place.Due, w.place.Signed = due, due
	w.extendsDeadline = true // No overlord has a deadline for it.
	w.markIfLate(a.now().Sub(due))
	return a.submit(ctx, w)
}

// DropQueuedRun makes a scheduled run count as missed if it still waits for the queue, and reports whether it did. The
// next run replaces it, or one that is made up behind long work would hold up its schedule.
func (a *Agent) DropQueuedRun(w *Work) bool {
	c := &a.workers
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.waitedFor == "" || !slices.Contains(c.waiting, w) {
		return false
	}
	c.failUnstartedLocked(w, call.Errorf(call.Expired, "this run was still waiting for %s when the next run "+
		"became due", w.waitedFor))
	return true
}

// findFinisher reports whether a part takes over the run of an earlier process.
func (a *Agent) findFinisher(w *Work) bool {
	for _, part := range a.parts {
		if part.ResumeSteps == nil {
			continue
		}
		if finish := part.ResumeSteps(w); finish != nil {
			w.states = slotStates{finish: finish}
			return true
		}
	}
	return false
}

// Slot returns the slot for which a list runs, or nil for any other call.
func (w *Work) Slot() *SlotRun {
	if w.verdict.steps == nil {
		return nil
	}
	return w.verdict.steps.slot
}

// slotStates stands in for the journal. That one refuses orders that are older than the jobs that it has forgotten, so
// a run by a clock that was ahead would block them.
type slotStates struct {
	useSlot func() error // useSlot is nil for a list that an earlier process has started.
	finish  Finisher
}

// Start implements workStates.
func (s slotStates) Start(call.JobID) error { return s.useSlot() }

// Withdraw implements workStates.
func (slotStates) Withdraw(call.JobID) {}

// Finish implements workStates.
func (s slotStates) Finish(_ call.JobID, r *fleetpb.Result) error { return s.finish(r) }
