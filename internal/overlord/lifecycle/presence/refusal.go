package presence

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/events"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

// NoteAnswer records a machine's answer to a checkpoint. audit is its reason for rejecting the log.
func (w *Watcher) NoteAnswer(s *session.Session, audit string, said session.CheckpointResult) {
	now := time.Now()
	before, after := w.Fleet.SetRefusal(s, audit, said, now)
	switch why := after.Why(now); {
	case before.Since.IsZero() && why != "":
		if others, ok := w.access.LogLimit.Take(); ok {
			w.Log.Error("a minion refuses orders", "machine", s.Peer().Name, "why", why, "next", "dominion machines", "not_told_before", others)
		}
	case !before.Since.IsZero() && why == "":
		w.Log.Info("a minion takes orders again", "machine", s.Peer().Name)
	}
}

// LoadRefusals reads which refusal events are open.
func (w *Watcher) LoadRefusals(ctx context.Context) error {
	rows, err := w.Storage.DB.OpenEventsOf(ctx, events.OwnSource)
	for _, r := range rows {
		if r.Name == sessiontable.RefusalEvent {
			w.Fleet.SetRefusalEvent(r.Machine, true)
		}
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
		w.Log.Warn("event about refused orders not stored; trying again", "error", err)
	}
	var news []store.Event
	for i, s := range asked {
		if st, ok := w.Fleet.State(s.Peer().Name); ok && heard[i] && st.Session == s {
			if e, changed := st.Refusal.Event(s.Peer().Name, now); changed && (most == "" || e.Level == int(event.OK)) {
				news = append(news, e)
			}
		}
	}
	if len(news) == 0 {
		return
	}
	if err := w.events.Raise(w.Life, news); err != nil {
		w.Log.Warn("events about refused orders not stored; trying again", "error", err)
		return
	}
	for _, e := range news {
		w.Fleet.SetRefusalEvent(e.Machine, e.Level != int(event.OK))
	}
}

// raiseFleetRefusal keeps an event about this overlord open while most machines refuse orders.
func (w *Watcher) raiseFleetRefusal(ctx context.Context, why string) error {
	rows, err := w.Storage.DB.OpenEventsOf(ctx, w.Config.Name)
	if err != nil {
		return err
	}
	open, isInherited := false, false
	for _, r := range rows {
		if r.Machine == w.Config.Name && r.Name == sessiontable.RefusalEvent {
			open, isInherited = true, r.Time.UnixMilli() < w.began.UnixMilli()
		}
	}
	if open == (why != "") || isInherited && !w.IsSettled.Load() { // A refusal counts only once it has lasted.
		return nil
	}
	now := time.Now()
	e := store.Event{Name: sessiontable.RefusalEvent, Level: int(event.Critical), Text: why, Since: now}
	if open {
		e.Level, e.Text = int(event.OK), "most machines take orders"
	}
	return w.events.RaiseOwn(ctx, []store.Event{e}, now)
}
