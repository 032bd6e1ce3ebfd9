package presence

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/event"
	"dominion/internal/overlord/events"
	"dominion/internal/overlord/fleet"
	"dominion/internal/session"
	"dominion/internal/store"
)

// NoteAnswer notes what a machine said of itself when it was asked. audit is why it does not
// accept the audit log.
func (w *Watcher) NoteAnswer(s *session.Session, audit string, said session.CheckpointResult) {
	now := time.Now()
	before, after := w.Fleet.SetRefusal(s, audit, said, now)
	switch why := after.Why(now); {
	case before.Since.IsZero() && why != "":
		if others, ok := w.access.LogLimit.Take(); ok {
			w.Log.Error("a minion refuses orders", "machine", s.Peer().Name, "why", why, "next", "dominion minions", "not_told_before", others)
		}
	case !before.Since.IsZero() && why == "":
		w.Log.Info("a minion takes orders again", "machine", s.Peer().Name)
	}
}

// LoadRefusals learns which events about refusals are open.
func (w *Watcher) LoadRefusals(ctx context.Context) error {
	rows, err := w.Storage.DB.OpenEventsOf(ctx, events.OwnSource)
	for _, r := range rows {
		if r.Name == fleet.RefusalEvent {
			w.Fleet.SetRefusalEvent(r.Machine, true)
		}
	}
	return err
}

// AskAgain asks a machine that is thought to refuse orders, or says so.
func (w *Watcher) AskAgain(s *session.Session) {
	w.Background.Go(func() { w.checkMachine(s) })
}

// Answered learns from the answer to a call: a machine that refuses it for a reason that may
// hold for every other is asked, and one that ran it refuses none. An agent that tells its
// clock is not judged by that: it may be this overlord's that is wrong.
func (w *Watcher) Answered(s *session.Session, code call.Code) {
	st, ok := w.Fleet.State(s.Peer().Name)
	switch refuses := st.Refusal.Doubtful(); {
	case !ok:
	case !refuses && (code == call.AuditRefused || code == call.ClockSkew || code == call.Unavailable):
		w.AskAgain(s)
	case refuses && !st.Refusal.TellsClock && (code == call.OK || code == call.Failed):
		w.Fleet.ClearRefusal(s, time.Now())
	}
}

// CheckRefusals asks the machines that refuse orders whether they still do, and raises
// and ends the events about it.
func (w *Watcher) CheckRefusals() {
	if !w.asksRefusing.TryLock() {
		return // the last look goes on
	}
	defer w.asksRefusing.Unlock()
	asked := w.Fleet.DoubtfulSessions()
	heard := make([]bool, len(asked))
	var g errgroup.Group
	g.SetLimit(maxShowing)
	for i, s := range asked {
		g.Go(func() error {
			heard[i] = w.checkMachine(s)
			return nil
		})
	}
	_ = g.Wait() // they give none
	now := time.Now()
	most := w.Fleet.RefusedByMost(now)
	if err := w.raiseMost(w.Life, most); err != nil {
		w.Log.Warn("event about refused orders not stored; that is tried again", "error", err)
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
		w.Log.Warn("events about refused orders not stored; that is tried again", "error", err)
		return
	}
	for _, e := range news {
		w.Fleet.SetRefusalEvent(e.Machine, e.Level != int(event.OK))
	}
}

// raiseMost has an event of this overlord open while most machines refuse orders.
func (w *Watcher) raiseMost(ctx context.Context, why string) error {
	rows, err := w.Storage.DB.OpenEventsOf(ctx, w.Config.Name)
	if err != nil {
		return err
	}
	open := false
	for _, r := range rows {
		open = open || r.Machine == w.Config.Name && r.Name == fleet.RefusalEvent
	}
	if open == (why != "") {
		return nil
	}
	now := time.Now()
	e := store.Event{Name: fleet.RefusalEvent, Level: int(event.Critical), Text: why, Since: now}
	if open {
		e.Level, e.Text = int(event.OK), "most machines take orders"
	}
	return w.events.RaiseOwn(ctx, []store.Event{e}, now)
}
