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
	kindCommand                 // A command, a script or a fetch waits only as a part of the late work.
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
	case strings.HasPrefix(method, "command."), method == "check.run":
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
	kind, p, o := a.describeTurn(w), &w.place, w.verdict.order
	p.Signed, p.Issued = cmp.Or(p.Signed, o.NotBefore), o.IssuedAt
	switch {
	case kind < kindCommand:
		p.Role, p.Due = backlog.Free, time.Time{}
	case !p.Due.IsZero():
		p.Until = time.Now().Add(o.Expiry.Sub(a.now()))
	case kind == kindChange:
		p.Role, p.Until = backlog.Yielding, time.Now().Add(backlog.Patience(w.timeout))
	}
	return a.workers.add(ctx, w)
}

// describeTurn prepares a call for the table of locks.
func (a *Agent) describeTurn(w *Work) workKind {
	kind, o := w.classify(), w.verdict.order
	w.place.Job = turn.Job{ID: o.Job, Operator: w.verdict.operator, Method: o.Method}
	w.turn = turn.Call{
		Job: w.place.Job, IsRead: kind == kindRead,
		OnWait: w.setWaitsFor, MayGoOn: func() error { return a.mayStart(w) },
		IsUrgent: kind == kindUrgent, OnRestartLost: func(why error) { a.failReboot(w, why) },
	}
	if s := w.verdict.steps; s != nil {
		w.turn.MayLock = kind == kindChange && len(s.ListTurns()) > 0
	} else if kind == kindChange {
		_, w.turn.MayLock = builtin.Find(o.Method)
	}
	return kind
}

// awaitTurn lets a list wait for the other lists that clean up alike, or that reboot as it does. The list keeps its
// locks until it leaves the table. It has not started yet, so after a restart of the agent it is simply sent again.
func (a *Agent) awaitTurn(ctx context.Context, w *Work) error {
	s := w.verdict.steps
	if w.expired != nil || s == nil || !w.turn.MayLock {
		return w.expired
	}

	waiting, stop := a.limitWait(ctx, w)
	defer stop()
	began := time.Now()
	_, err := turn.Lock(waiting, s.ListTurns()...)
	switch {
	case s.resumed: // Its cleanup must run, even beside another list that a released agent began.
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case await.Closed(a.draining): // The list before it may have left for its reboot.
		return errShuttingDown
	}
	w.countWait(time.Since(began))
	return err
}

// limitWait returns the context in which a list waits for another.
func (a *Agent) limitWait(ctx context.Context, w *Work) (context.Context, context.CancelFunc) {
	limit, code := w.verdict.order.Expiry.Sub(a.now()), call.Expired
	switch {
	case w.isResumed():
		limit = newsTime
	case !w.place.IsInBacklog() && w.timeout > 0 && w.timeout < limit:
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

// countWait takes a wait off the call's timeout. Late work has all of its timeout when its turn comes.
func (w *Work) countWait(waited time.Duration) {
	if w.timeout > 0 && !w.place.IsInBacklog() {
		w.timeout = max(w.timeout-waited, 1)
	}
}
