package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/turn"
	"dominion/internal/wire/stream"
	"dominion/internal/work/backlog"
	"dominion/internal/work/builtin"
	"dominion/module"
)

// workKind decides for what a call may have to wait.
type workKind int

const (
	kindRead    workKind = iota // A read or a dry run waits for nothing.
	kindUrgent                  // A terminal, a tunnel, a cancellation or the agent's upkeep never waits for late work.
	kindCommand                 // A command, a signal or a fetch waits only if its order may be late.
	kindChange
)

// classifyCall returns the kind of a verified call. Only a method that has the field dry_run accepts it.
func classifyCall(method string, effect module.Effect, args []byte) workKind {
	var fields struct {
		IsDryRun bool `json:"dry_run"`
	}
	switch {
	case method == "copy.get": // A later order may delete the files that an operator wants to save first.
		return kindCommand
	case effect == module.Read, json.Unmarshal(args, &fields) == nil && fields.IsDryRun:
		return kindRead
	case stream.Opens(method), method == "reboot.cancel", strings.HasPrefix(method, "agent."):
		return kindUrgent
	case strings.HasPrefix(method, "command."), strings.HasPrefix(method, "process."), method == "check.run":
		return kindCommand
	}
	return kindChange
}

func (w *Work) classify() workKind {
	s := w.verdict.steps
	switch {
	case s == nil:
		return classifyCall(w.verdict.order.Method, w.verdict.method.Effect(), w.args)
	case s.DryRun, s.Effect == module.Read:
		return kindRead
	}
	return kindChange
}

// submit gives a call to the worker pool.
func (a *Agent) submit(ctx context.Context, w *Work) error {
	a.describeTurn(w)
	p, o := &w.place, w.verdict.order
	p.Signed, p.Issued = cmp.Or(p.Signed, o.NotBefore), o.IssuedAt
	p.IsInSequence = !p.Due.IsZero() && w.Slot() == nil

	isPlainCommand := w.kind == kindCommand && !p.IsInSequence
	if w.kind < kindCommand || isPlainCommand {
		p.Role = backlog.Free
	} else {
		p.Role = cmp.Or(p.Role, backlog.OnTime)
	}

	first := time.Now().Add(-w.age)
	p.Until = time.Now().Add(o.Expiry.Sub(a.now()))
	w.isLimitedByTimeout = w.timeout > 0 && !w.mayWaitUntilExpiry() && first.Add(w.timeout).Before(p.Until)
	if w.isLimitedByTimeout {
		p.Until = first.Add(w.timeout)
	}
	p.YieldsUntil = time.Now().Add(backlog.Patience(w.timeout, time.Until(p.Until)))
	if w.isLimitedByTimeout && w.age > w.timeout { // The overlord's deadline would cut it short.
		return w.explainExpiry("its turn when the agent went down")
	}
	return a.workers.add(ctx, w)
}

func (w *Work) mayWaitUntilExpiry() bool { return w.place.IsInSequence || w.Slot() != nil }

// explainExpiry returns the error of a call that has waited in the pool until place.Until.
func (w *Work) explainExpiry(waitsFor string) error {
	advice := ""
	if strings.HasPrefix(waitsFor, "job ") {
		advice = "; cancel that job or let it finish, and try again"
	}
	if w.isLimitedByTimeout {
		return turn.NewWaitError(waitsFor+advice, &call.Error{Code: call.Timeout})
	}
	return call.Errorf(call.Expired, "the order expired at %s while it was waiting for %s",
		stamp(w.verdict.order.Expiry), waitsFor+advice)
}

// describeTurn prepares a call for the queue, and for the table of locks.
func (a *Agent) describeTurn(w *Work) {
	o := w.verdict.order
	w.kind = w.classify()
	w.place.Job = turn.Job{ID: o.Job, Operator: w.verdict.operator, Method: o.Method}
	w.turn = turn.Call{
		Job: w.place.Job, IsRead: w.kind == kindRead, IsUrgent: w.kind == kindUrgent, PausesTimeout: w.extendsDeadline,
		OnWait:        func(waitsFor string) { a.workers.noteWait(w, waitsFor) },
		MayGoOn:       func() error { return a.mayStart(w) },
		OnRestartLost: func(why error) { a.failReboot(w, why) },
	}

	switch s := w.verdict.steps; {
	case w.kind != kindChange:
		w.place.HasUnknownEffect = true
	case s == nil:
		_, w.turn.MayLock = builtin.Find(o.Method)
		w.place.AddChange(o.Method, w.args)
	default:
		w.turn.MayLock = len(s.ListTurns()) > 0
		for _, step := range s.ListChanges() {
			w.place.AddChange(step.Call, step.With)
		}
	}
}

// awaitTurn lets a list wait for the other lists that clean up alike, or that reboot as it does. The list keeps its
// locks until it leaves the table. It has not started yet, so after a restart of the agent it is simply sent again.
func (a *Agent) awaitTurn(ctx context.Context, w *Work) error {
	defer w.setAllowance()
	s := w.verdict.steps
	if w.expired != nil || s == nil || !w.turn.MayLock {
		return w.expired
	}

	waiting, stop := a.limitWait(ctx, w)
	defer stop()
	w.waitsSince = cmp.Or(w.waitsSince, time.Now())
	_, err := turn.Lock(waiting, s.ListTurns()...)
	switch {
	case s.resumed: // Its cleanup must run, even beside another list that an earlier process began.
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case await.Closed(a.draining): // The list before it may have left for its reboot.
		return errShuttingDown
	}
	return err
}

// limitWait returns the context in which a list waits for another.
func (a *Agent) limitWait(ctx context.Context, w *Work) (context.Context, context.CancelFunc) {
	limit, code := time.Until(w.place.Until), call.Expired
	switch {
	case w.isResumed():
		limit = newsTime
	case w.isLimitedByTimeout:
		code = call.Timeout
	case w.Slot() != nil && !w.place.IsQueued && w.timeout < limit:
		limit, code = w.timeout, call.Timeout
	}

	ctx, stop := context.WithTimeoutCause(ctx, limit, &call.Error{Code: code})
	go func() {
		select {
		case <-a.draining:
			stop()
		case <-ctx.Done():
		}
	}()
	return ctx, stop
}

// setAllowance decides how long a call that has its turn may still wait for locks, or for running work.
func (w *Work) setAllowance() {
	waited := w.age
	if !w.waitsSince.IsZero() && !w.mayWaitUntilExpiry() {
		waited += time.Since(w.waitsSince)
	}

	switch {
	case w.timeout == 0, w.isResumed():
	case !w.extendsDeadline: // Work from older stores keeps its deadline, whatever the call has waited.
		w.timeout = max(w.timeout-waited, 1)
	case w.place.IsInSequence:
		w.allowance = max(w.timeout, time.Until(w.place.Until))
	default:
		w.allowance = max(w.timeout-waited, 0)
	}
}
