package presence

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
)

// refusalScope has the events of single machines. Only a machine's answer closes one.
var refusalScope = eventstore.Scope{Prefix: sessiontable.RefusalEvent, IsForMachines: true}

// NoteAnswer records a machine's answer to a checkpoint. audit is its reason for rejecting the log.
func (w *Watcher) NoteAnswer(s *session.Session, audit string, said session.CheckpointResult) {
	now := time.Now()
	before, after := w.Fleet.SetRefusal(s, audit, said, now)
	switch why := after.Why(now); {
	case before.Since.IsZero() && why != "":
		if others, ok := w.access.LogLimit.Take(); ok {
			w.Log.Error("a machine refuses orders", "machine", s.Peer().Name, "why", why, "next", "dominion machines",
				"not_told_before", others)
		}
	case !before.Since.IsZero() && why == "":
		w.Log.Info("a machine accepts orders again", "machine", s.Peer().Name)
	}
}

// LoadRefusals marks the machines with an open refusal event, so that they are asked again.
func (w *Watcher) LoadRefusals(ctx context.Context) error {
	open, err := w.events.LoadProblems(ctx, refusalScope)
	for p := range open {
		w.Fleet.SetRefusalEvent(p.Machine, true)
	}
	return err
}

// AskAgain checks in the background whether a machine refuses orders.
func (w *Watcher) AskAgain(s *session.Session) {
	w.Background.Go(func() { w.checkMachine(s) })
}

// Answered updates a machine's refusal from the result code of a call. A code that may apply to all orders
// triggers a check. A call that ran clears the refusal, unless the agent reports its clock: this
// overlord's clock may be the wrong one.
func (w *Watcher) Answered(s *session.Session, code call.Code) {
	st, ok := w.Fleet.State(s.Peer().Name)
	switch refuses := st.Refusal.NeedsRecheck(); {
	case !ok:
	case !refuses && (code == call.AuditRefused || code == call.ClockSkew || code == call.Unavailable):
		w.AskAgain(s)
	case refuses && !st.Refusal.TellsClock && (code == call.OK || code == call.Failed):
		w.Fleet.ClearRefusal(s, time.Now())
	}
}

// CheckRefusals asks the refusing machines again, and opens and closes their events.
func (w *Watcher) CheckRefusals() {
	if !w.asksRefusing.TryLock() {
		return // the previous check is still running
	}
	defer w.asksRefusing.Unlock()
	asked := w.Fleet.SessionsToRecheck()
	heard := make([]bool, len(asked))
	var g errgroup.Group
	g.SetLimit(maxShowing)
	for i, s := range asked {
		g.Go(func() error {
			heard[i] = w.checkMachine(s)
			return nil
		})
	}
	_ = g.Wait() // they return no errors
	now := time.Now()
	most := w.Fleet.RefusedByMost(now)
	if err := w.raiseFleetRefusal(w.Life, most); err != nil {
		w.Log.Warn("cannot store the event about refused orders; retrying", "error", err)
	}

	var problems []eventstore.Problem
	for i, s := range asked {
		name := s.Peer().Name
		st, ok := w.Fleet.State(name)
		if !ok || !heard[i] || st.Session != s {
			continue
		}

		p := eventstore.Problem{Machine: name, Name: sessiontable.RefusalEvent, Since: st.Refusal.Since}
		switch {
		case st.Refusal.Since.IsZero():
			p.Level = event.OK
			p.Text = "accepts orders again"
		case most == "" && st.Refusal.HasLasted(now):
			p.Level = event.Critical
			p.Text = st.Refusal.Why(now)
		default:
			continue
		}
		problems = append(problems, p)
	}
	if len(problems) == 0 {
		return
	}

	if err := w.events.Sync(w.Life, refusalScope, problems, now); err != nil {
		w.Log.Warn("cannot store the events about refused orders; retrying", "error", err)
		return
	}
	for _, p := range problems {
		w.Fleet.SetRefusalEvent(p.Machine, p.Level != event.OK)
	}
}

// raiseFleetRefusal keeps an event about this overlord open while most machines refuse orders.
func (w *Watcher) raiseFleetRefusal(ctx context.Context, why string) error {
	var problems []eventstore.Problem
	if why != "" {
		problems = append(problems, eventstore.Problem{Name: sessiontable.RefusalEvent, Level: event.Critical, Text: why})
	}

	scope := eventstore.Scope{Prefix: sessiontable.RefusalEvent, DescribeEnd: func(open *eventstore.OpenProblem) string {
		isInherited := open.RaisedAt.UnixMilli() < w.began.UnixMilli()
		if isInherited && !w.IsSettled.Load() { // A refusal counts only once it has lasted.
			return ""
		}
		return "most machines accept orders again"
	}}
	return w.events.Sync(ctx, scope, problems, time.Now())
}
