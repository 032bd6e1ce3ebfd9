package agent

import (
	"encoding/json"
	"strings"

	"dominion/internal/sys/turn"
	"dominion/internal/wire/stream"
	"dominion/internal/work/builtin"
	"dominion/module"
)

// workKind decides for what a call may have to wait.
type workKind int

const (
	kindRead    workKind = iota // A read or a dry run waits for nothing.
	kindUrgent                  // A terminal, a tunnel, a cancellation or the agent's upkeep never waits for late work.
	kindCommand                 // A command or a script waits only as a part of the late work.
	kindChange
)

// classifyCall returns the kind of a verified call. Only a method that has the field dry_run accepts it.
func classifyCall(method string, effect module.Effect, args []byte) workKind {
	var fields struct {
		IsDryRun bool `json:"dry_run"`
	}
	switch {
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

func (w *Work) describeJob() turn.Job {
	return turn.Job{ID: w.verdict.order.Job, Operator: w.verdict.operator, Method: w.verdict.order.Method}
}

// newTurn describes a call for the table of locks.
func (a *Agent) newTurn(w *Work) *turn.Call {
	kind := w.classify()
	c := &turn.Call{
		Job: w.describeJob(), IsRead: kind == kindRead,
		OnWait: w.setWaitsFor, MayGoOn: func() error { return a.mayStart(w) },
	}
	if kind == kindChange && w.verdict.steps == nil {
		_, c.MayLock = builtin.Find(c.Method)
	}
	return c
}

// setWaitsFor notes for what the call waits, such as "job X of ann", or "" if it does not wait. It does not block.
func (w *Work) setWaitsFor(text string) { w.waitsFor.Store(&text) }
