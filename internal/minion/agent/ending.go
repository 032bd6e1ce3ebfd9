package agent

import (
	"context"
	"errors"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
	"dominion/module"
)

// work runs one call of the worker pool to its end. A call that cannot be recorded does not run.
func (a *Agent) work(ctx context.Context, w *Work) {
	endChange, err := func() {}, a.awaitTurn(ctx, w)
	if err == nil {
		endChange = a.beginChange(ctx, w) // It can take seconds, so the last checks come after it.
		err = a.begin(ctx, w)
	}
	if err != nil {
		defer endChange()
	}
	if err != nil && w.timed && ctx.Err() != nil { // A dropped order must not return to the schedule.
		err = context.Cause(ctx)
	}
	if c := call.CodeOf(err); c == call.Unavailable || c == call.Busy {
		a.own.skip(1)
		a.turnAway(w, err)
		return
	}
	isRename := w.verdict.order.Method == session.OrderRename
	if isRename { // The next start sets the log aside before it could restore records.
		a.own.syncCarried()
	}

	var r *fleetpb.Result
	if err != nil {
		r = Failure(err)
	} else {
		a.logOrder("order starts", w)
		a.label(w)
		w.turn.Begin()
		if r = a.perform(ctx, w); r != nil {
			endChange() // A script may ask the overlord as soon as it has the answer.
		}
		if w.verdict.method.Effect() != module.Read {
			await.Notify(a.changed)
		}
	}
	if r == nil { // the call ends after a restart of the agent
		w.link.forget(w.id)
		a.log.Info("the call will finish after the agent restarts", "job", w.verdict.order.Job, "method",
			w.verdict.order.Method)
		return
	}
	if r.Code == 0 {
		r.Detail = w.note
	}
	writeRecord := a.own.ran
	if err == nil && !isRename && w.states == callStates(a.states.disk) {
		writeRecord = a.own.ranWithJournal
	}
	if err := writeRecord(record(a.now(), w.verdict, w.overlord, r)); err != nil {
		a.log.Error("cannot record the call in the audit log", "job", w.verdict.order.Job, "error", err)
	}
	a.finish(w, r)
}

// begin makes the last checks and records the start. After an error the method must not run.
func (a *Agent) begin(ctx context.Context, w *Work) error {
	if w.isResumed() {
		return nil
	}
	if err := a.own.ready(); err != nil {
		return err
	}
	o := w.verdict.order
	if late := a.now().Sub(o.Expiry); late > call.Tolerance {
		return call.Errorf(call.Expired, "the order expired at %s while it was queued on this machine", stamp(o.Expiry))
	}
	if err := a.mayStart(w); err != nil {
		return err
	}
	if err := w.states.Start(o.Job); err != nil {
		return err
	}
	a.schedule.discard(w)
	a.workers.markStarted(w)
	return context.Cause(ctx) // It may have been withdrawn during the disk write.
}

// turnAway answers a call that was accepted and cannot start now. The job is
// forgotten, so that it may be sent again.
func (a *Agent) turnAway(w *Work, why error) {
	if w.timed {
		a.schedule.putBack(w)
		return
	}
	if w.link == nil { // A schedule has started it.
		if !errors.Is(why, errShuttingDown) { // Otherwise the next process finds the slot unused.
			a.finish(w, Failure(why))
		}
		return
	}
	w.states.Withdraw(w.verdict.order.Job)
	w.link.forget(w.id)
	takesTurns := w.verdict.steps != nil && len(w.verdict.steps.ListTurns()) > 0 // Another list may be rebooting.
	isHeldByRestart := w.waitedFor != "" && a.workers.turns.HoldsLateWork(time.Now())
	if (takesTurns || isHeldByRestart) && errors.Is(why, errShuttingDown) {
		return // Without an answer, the overlord sends the call again after the boot.
	}
	r := Failure(why)
	a.log.Info("call refused", "job", w.verdict.order.Job, "method", w.verdict.order.Method, "code", codeText(r), "detail", r.Detail)
	_ = w.link.session.Reply(w.id, r) // if the session is over, the overlord asks on the next
}

// finish stores a result and sends it. If the call's session cannot deliver it, the result waits for the
// overlord to ask, and finish announces it on any newer session.
func (a *Agent) finish(w *Work, r *fleetpb.Result) {
	o := w.verdict.order
	a.schedule.discard(w)
	if err := w.states.Finish(o.Job, r); err != nil {
		a.log.Error("cannot save the result to disk", "job", o.Job, "error", err)
		a.own.syncCarried()
	}
	s := w.verdict.steps
	if s != nil {
		s.trail.remove()
	}
	a.releaseJob(o.Job)
	if s != nil && s.slot != nil {
		return
	}
	w.link.forget(w.id)
	a.log.Debug("call done", "job", o.Job, "method", o.Method, "code", codeText(r), "took_us", r.TookUs)
	err := errNoSession
	if w.link != nil {
		err = w.link.session.Reply(w.id, r)
	}
	if err == nil {
		return
	}
	a.log.Info("cannot deliver the result to the overlord", "job", o.Job, "overlord", w.overlord, "error", err)
	if l := a.FindLink(w.overlord); l != nil && l != w.link {
		l.announce([]call.JobID{o.Job})
	}
}

var errNoSession = errors.New("the connection that delivered the call has closed")

// logOrder writes an order's operator, line and job to the agent's log.
func (a *Agent) logOrder(what string, w *Work, more ...any) {
	d := w.verdict
	if d.comment != "" {
		more = append(more, "comment", d.comment)
	}
	a.log.Info(what, append([]any{"operator", d.operator, "line", d.line, "job", d.order.Job.String()}, more...)...) //nolint:sloglint // callers give constants
}
