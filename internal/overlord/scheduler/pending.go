package scheduler

import (
	"context"
	"slices"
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
		next := e.Next(time.Now())
		list = append(list, judge.Pending{
			Work: e.work, Name: e.Name, Machines: e.allowed, At: next, Later: e.sampleSlots(next),
			IsHidden: !k.isVisible(ctx, e),
		})
	}
	return list
}

// sampleSlots returns slots after one, at growing distances. They meet the usual windows of hours, weekdays and dates.
func (e *entry) sampleSlots(after time.Time) (slots []time.Time) {
	const day = 24 * time.Hour
	distances := []time.Duration{0, time.Minute, time.Hour}
	for i := range time.Duration(7) {
		distances = append(distances, (i+1)*3*time.Hour, (i+1)*day, (i+1)*50*day)
	}
	for _, d := range distances {
		if slot := e.Next(after.Add(d)); !slot.IsZero() && !after.IsZero() {
			slots = append(slots, slot)
		}
	}
	slices.SortFunc(slots, time.Time.Compare)
	return slices.CompactFunc(slots, time.Time.Equal)
}
