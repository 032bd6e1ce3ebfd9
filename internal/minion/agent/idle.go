package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/sys/await"
	"dominion/module"
)

const idleEvery = 100 * time.Millisecond

var errUpgrading = &call.Error{Code: call.Unavailable, Detail: "this machine's agent is restarting for an upgrade " +
	"or rename"}

// StopIfIdle refuses further calls unless another job than the given one blocks a restart, and returns those that
// do. When it is late, calls that only read do not.
func (a *Agent) StopIfIdle(job call.JobID, patience upgrade.Patience, late bool) (others []upgrade.OtherJob) {
	c := &a.workers
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range slices.AppendSeq(slices.Clone(c.waiting), maps.Keys(c.active)) {
		if o := w.verdict.order; o.Job != job && (!late || w.verdict.method.Effect() != module.Read) {
			others = append(others, upgrade.OtherJob{ID: o.Job, Method: o.Method, Operator: w.verdict.operator})
		}
	}
	if others = patience.Blocking(others, late); len(others) == 0 {
		c.stopped = cmp.Or(c.stopped, error(errUpgrading))
	}
	return others
}

// StopWhenIdle waits until StopIfIdle succeeds, or patience is over.
func (a *Agent) StopWhenIdle(ctx context.Context, job call.JobID, patience upgrade.Patience) error {
	for began := time.Now(); ; {
		late := time.Since(began) >= patience.Wait
		others := a.StopIfIdle(job, patience, late)
		if len(others) == 0 {
			return nil
		}
		if late {
			return patience.StillBusy(others)
		}
		if err := await.Sleep(ctx, idleEvery); err != nil {
			return err
		}
	}
}

// Reopen undoes StopIfIdle.
func (a *Agent) Reopen() {
	c := &a.workers
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(c.stopped, errUpgrading) {
		c.stopped = nil
	}
}

// CancelOthers ends the waiting and running calls of all jobs but one.
func (a *Agent) CancelOthers(job call.JobID) {
	for _, w := range a.ListCalls() {
		if w.verdict.order.Job != job {
			a.cancel(w)
		}
	}
}

// IgnoreCalls makes the present sessions drop further orders. The overlord sends them again on the next session.
func (a *Agent) IgnoreCalls() {
	for _, l := range a.allLinks() {
		l.replace()
	}
}
