package cleanups

import (
	"context"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// A restore loses the events since the backup, and machines do not repeat a result. So each change of the list of
// drained machines is an audit record, which machines witness.
const (
	actionMissing = "cleanup.missing" // Its subject has all machines with an open event, folded.
	actionDone    = "cleanup.done"    // No event is open any more.

	lostEvent = eventPrefix + "lost"
)

// recordMachines writes the audit record if the summary has other machines than the last one.
func (k *Keeper) recordMachines(ctx context.Context) {
	if k.summary.machines == k.recorded || !k.Storage.IsSound() {
		return
	}

	record := &auditpb.Record{Actor: k.Actor(), Action: actionMissing, Subject: k.summary.machines}
	if record.Subject == "" {
		record.Action, record.Subject = actionDone, k.Config.Name
	}
	if k.Storage.Record(ctx, record) == nil { // Otherwise the next call tries again.
		k.recorded = k.summary.machines
	}
}

// ListLost returns the sorted machines that lacked their cleanup by the last of some lost changes, and have no event.
func (k *Keeper) ListLost(ctx context.Context, lost []storage.Change) ([]string, error) {
	var drained []string
	for _, c := range lost {
		switch c.Action {
		case actionMissing:
			drained, _ = target.Unfold(c.Subject) // dominion recover shows a subject that was cut short.
		case actionDone:
			drained = nil
		}
	}
	if drained == nil {
		return nil, nil
	}

	open, err := k.Storage.DB.OpenEventsNamed(ctx, eventPrefix)
	slices.Sort(drained)
	return nameset.Subtract(drained, listMachines(open)), err
}

// RaiseLost opens an event for each machine of ListLost. Its job and its step are unknown, so an operator closes it.
func (k *Keeper) RaiseLost(ctx context.Context, lost []storage.Change) error {
	machines, err := k.ListLost(ctx, lost)
	if err != nil || machines == nil {
		return err
	}

	var news []store.Event
	now := time.Now()
	for _, machine := range machines {
		news = append(news, store.Event{
			Source: eventstore.OwnSource, Machine: machine, Name: lostEvent, Level: int(event.Unknown), Value: "restore",
			Text: "cleanup was missing before the restore; fix the machine and run: dominion events close " + machine +
				" " + lostEvent,
			Time: now, Since: now, Received: now,
		})
	}
	return k.events.Raise(ctx, news)
}
