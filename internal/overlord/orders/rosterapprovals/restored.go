package rosterapprovals

import (
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/trust/roster"
)

const whyRestored = "the overlord was restored, and it may have been rejected since the backup"

// listRestoreEffects returns the open requests and rights for a time. None of them outlasts the hold.
func (k *Keeper) listRestoreEffects(ctx context.Context) (effects []*apipb.RestoreEffect, _ error) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	for _, r := range k.selectLocked(ctx, "") {
		if r.isOpen() && time.Now().UnixMilli() <= r.stored.ExpiresMs {
			effects = append(effects, &apipb.RestoreEffect{
				Kind: "request", Name: r.id, State: "stopped", Detail: r.stored.Summary + ", by " + r.evidence.Author,
			})
		}
	}
	return effects, nil
}

// checkNotRestored refuses approved evidence from before the last restore. Its author still has it, even if the store
// has lost both the request and its rejection. order is nil unless the evidence belongs to one.
func (k *Keeper) checkNotRestored(v *roster.Version, e *roster.Evidence, order *call.Order) error {
	var askedMs int64
	switch created, isKnown := k.requests.created.Load(e.ID()); {
	case isKnown: // This time does not depend on the author's clock.
		askedMs = created.(int64)
	case e.Kind == roster.Right:
		askedMs = e.FromMs
	case order != nil:
		askedMs = order.IssuedAt.UnixMilli()
	default: // AdmitSchedule checks a schedule.
		return nil
	}

	if k.Storage.WasRestoredAfter(time.UnixMilli(askedMs)) && v != nil && len(v.ListApprovals(e)) > 0 {
		return call.Errorf(call.Denied, "the request %s is no longer valid: %s", e.ID(), whyRestored)
	}
	return nil
}
