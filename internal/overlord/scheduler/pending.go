package scheduler

import (
	"context"
	"time"

	"dominion/internal/overlord/judge"
)

// ListPending returns the active schedules, each with the machines that may run it now.
func (k *Keeper) ListPending(ctx context.Context) (list []judge.Pending) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.planLocked()
	for _, e := range k.entries {
		if e.State != active || e.work == nil {
			continue
		}
		list = append(list, judge.Pending{
			Work: e.work, Name: e.Name, Machines: e.allowed, At: e.Next(time.Now()), IsHidden: !k.isVisible(ctx, e),
		})
	}
	return list
}
