package scheduler

import (
	"context"
	"slices"
	"time"

	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// This file is about a machine that was cloned in the middle of a run. The original goes on with it. The clone finds it
// interrupted, and must neither clean up nor give the result.

// makeSessionOffer is makeOffer with the strays to cancel, and a final stop for each copied run.
func (k *Keeper) makeSessionOffer(p *plan, s *session.Session) schedules.Offer {
	offer, name := p.makeOffer(s.Peer(), time.Now()), s.Peer().Name
	offer.Cancel = append(offer.Cancel, k.peers.listStoppedStrays(p, name)...)
	for _, e := range p.entries {
		begun := k.ledger.findBegun(e, name)
		if begun.schedule == e.ID && k.Fleet.IsCopyOfWork(s, begun.slot.Add(e.DelayOf(name))) {
			offer.Stops = append(offer.Stops, schedules.Stop{ID: e.ID, IsFinal: true})
		}
	}
	return offer
}

// dropCopiedRuns leaves out the results that a clone has for the runs of its original. A run that the clone has begun
// itself stays, because it is a repetition.
func (k *Keeper) dropCopiedRuns(
	ctx context.Context, s *session.Session, runs []schedules.Run,
) ([]schedules.Run, error) {
	name := s.Peer().Name
	if !k.Fleet.MayHaveTwin(name) {
		return runs, nil
	}
	known, _, err := metaHistory.At(name).Get(ctx, k.Storage.DB)

	return slices.DeleteFunc(runs, func(r schedules.Run) bool {
		e := k.plan.Load().findEntry(r.Schedule)
		isSameStart := func(a attempt) bool { return a.Slot == r.Slot.UnixMilli() && a.Began == r.Began }
		return e != nil && r.Machine == name && r.Began != 0 && slices.ContainsFunc(known.Attempts[e.Name], isSameStart) &&
			k.Fleet.IsCopyOfWork(s, r.Slot.Add(e.DelayOf(name)))
	}), err
}
