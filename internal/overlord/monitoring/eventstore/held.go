package eventstore

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/target"
)

// isQuiet reports whether an event is of a rule or an absence, and all its machines are in maintenance. Faults of
// Dominion itself are never quiet.
func (ek *Keeper) isQuiet(e store.Event, now time.Time) bool {
	periods := ek.Storage.Maintenance()
	if !periods.Covers(e.Machine, now) || e.Name == sessiontable.CloneEvent ||
		strings.HasPrefix(e.Name, rules.OwnPrefix) || strings.HasPrefix(e.Name, noticePrefix) {
		return false
	}
	others, err := target.Unfold(e.Machines)
	return err == nil && !slices.ContainsFunc(others, func(name string) bool { return !periods.Covers(name, now) })
}

// holdIfQuiet keeps a reported event from hooks, alerts and the parent during a maintenance, and reports whether it
// did. The end of an older fault passes, so that no pager stays open. A source may have most held events.
func (ek *Keeper) holdIfQuiet(ctx context.Context, tx *store.Tx, e store.Event, most int64) (held bool, err error) {
	if ek.holds.Load() {
		if err := tx.DropHeldEvent(ctx, e); err != nil {
			return false, err
		}
	}
	if !ek.isQuiet(e, time.Now()) {
		return false, nil
	}
	if e.Level == int(event.OK) {
		open, err := tx.OpenEventsOf(ctx, e.Source)
		return !slices.ContainsFunc(open, func(o store.Event) bool {
			return o.Way == e.Way && o.Name == e.Name && target.Contains(cmp.Or(o.Machines, o.Machine), e.Machine)
		}), err
	}
	// When others return, a machine that stays away gets an event of its own, whose end closes what was told of it.
	told, err := tx.SharedEventsSince(ctx, e)
	if err != nil || slices.ContainsFunc(told, func(folded string) bool { return target.Contains(folded, e.Machine) }) {
		return false, err
	}
	if n, err := tx.CountHeldEvents(ctx, e.Source); err != nil || n >= most {
		return false, err
	}
	ek.holds.Store(true)
	return true, tx.HoldEvent(ctx, e)
}

// RaiseHeld raises the faults that have outlasted the maintenance of their machines. Only one goroutine calls it.
func (ek *Keeper) RaiseHeld(ctx context.Context) error {
	periods := ek.Storage.Maintenance()
	if !ek.holds.Load() || periods == ek.raisedFor {
		return nil
	}
	var last int64
	err := ek.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		held, err := tx.HeldEvents(ctx)
		for _, e := range held {
			if e.Received = time.Now(); err == nil && !ek.isQuiet(e, e.Received) {
				last, err = tx.AddNewEvent(ctx, e)
				err = cmp.Or(err, tx.DropHeldEvent(ctx, e))
			}
		}
		return err
	})
	if err == nil {
		ek.raisedFor = periods
		ek.notify(last)
	}
	return err
}
