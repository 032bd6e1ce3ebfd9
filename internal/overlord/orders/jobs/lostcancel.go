package jobs

import (
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Cancel cancels an order on all connected machines, and returns those that had it. A repetition that finds further
// machines is meant for them. One that finds none is a second cancellation, and also stops the cleanup.
func (w *withdrawnOrders) Cancel(
	ctx context.Context, peers *sessiontable.Fleet, order call.JobID, limit time.Duration,
) ([]string, error) {
	f := session.Refusal{Code: uint32(call.Cancelled)}
	had, _, err := stopLost(ctx, peers, order, f, limit)
	if len(had) == 0 || w.noteCancelled(order, had) {
		return had, err
	}

	f.Detail, f.Machines = recheck.ErrHalted.Detail, target.Fold(had)
	_, _, err = stopLost(ctx, peers, order, f, limit)
	return had, err
}

// noteCancelled reports whether any of the sorted machines has heard the cancellation for the first time.
func (w *withdrawnOrders) noteCancelled(order call.JobID, machines []string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancelled == nil {
		w.cancelled = make(map[call.JobID][]string)
	}

	before := w.cancelled[order]
	w.cancelled[order] = nameset.Sort(slices.Concat(before, machines))
	return len(w.cancelled[order]) > len(before)
}
