package rosterapprovals

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/trust/roster"
)

const whyRemoved = "the schedule was removed after the request was made; to ask again, repeat the command"

// AdmitSchedule refuses a schedule whose approval no longer counts. Its author's command sets it, and could keep an
// approval for later. signed is the author's time of signing, and removed is zero unless a schedule of this name was
// removed. The caller may hold the scheduler's lock.
func (k *Keeper) AdmitSchedule(e *roster.Evidence, signed, removed time.Time) error {
	if v := k.newest(); v == nil || e == nil || len(v.ListApprovals(e)) == 0 {
		return nil
	}
	asked := signed
	if created, isKnown := k.requests.created.Load(e.ID()); isKnown { // This time does not depend on the author's clock.
		asked = time.UnixMilli(created.(int64))
	}

	why, isOver := k.Access.EndedRequests.Load(e.ID())
	switch {
	case isOver:
	case k.Storage.WasRestoredAfter(asked):
		why = whyRestored
	case asked.UnixMilli() < removed.UnixMilli():
		why = whyRemoved
	default:
		return nil
	}
	return call.Errorf(call.Denied, "the request %s is no longer valid: %s", e.ID(), why)
}

// isVoidedByRemoval reports whether a request is unused, and AdmitSchedule would refuse it because of a removal.
func (k *Keeper) isVoidedByRemoval(r *request) bool {
	return r.schedule != "" && r.stored.CreatedMs < k.FindRemoval(r.schedule).UnixMilli() && !k.IsScheduleSet(r.id)
}

// rejectScheduleLocked rejects an approved request, unless its author has already set the schedule.
func (k *Keeper) rejectScheduleLocked(ctx context.Context, r *request, actor, detail string) error {
	k.Access.EndedRequests.Store(r.id, detail) // From now on AdmitSchedule refuses it, so the answer below stays true.
	if k.IsScheduleSet(r.id) {
		k.Access.EndedRequests.Delete(r.id)
		return call.Errorf(call.Conflict, "the schedule has already been approved and set; see: dominion schedule "+
			"remove")
	}
	k.closeLocked(ctx, r, actor, roster.Rejected, detail)
	return nil
}
