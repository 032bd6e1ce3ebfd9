package former

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/store"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// takeBackLocked makes an entry of a schedule that a restore has lost. It is never granted: a machine could return
// one that was stopped since. The entry counts even if the store fails, so that root can stop it.
func (k *Keeper) takeBackLocked(ctx context.Context, from pki.Identity, text []byte) error {
	returned, err := schedules.ParseReturned(k.Trust, text)
	if err != nil {
		return err
	}
	e, _, err := k.newEntry(returned.Signed)
	switch {
	case err != nil:
		return err
	case k.findLocked(e.ID) != nil:
		return nil
	case e.Overlord != k.Config.Name, from.Role != pki.Overlord && !e.Names(from.Name):
		return errors.New("it is for another overlord or machine")
	case len(k.entries) >= 2*maxVersions:
		return errors.New("the overlord has too many versions of schedules")
	}

	old := k.findLocked(e.Name)
	e.Lease, e.IsReturned, e.Machines = returned.Lease, true, fold(e.Among(k.judged))
	k.addLocked(e)
	k.placeReturnedLocked(e, old)
	for _, strays := range k.holders.strays {
		delete(strays, e.ID)
	}

	record, rows := e.describeSetting(from.String()), []store.Schedule{e.row()}
	record.Action = "schedule.returned"
	if old != nil {
		rows = append(rows, old.row())
	}
	ctx = store.Urgent(ctx)
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(record)
		for _, row := range rows {
			err = errors.Join(err, tx.PutSchedule(ctx, row))
		}
		return err
	})
}

// placeReturnedLocked gives a returned version its state. old was the newest version of its name, and may be nil.
func (k *Keeper) placeReturnedLocked(e, old *entry) {
	_, isRevoked := k.Access.IsRevoked(e.Signer.Leaf)
	e.Halted = isRevoked && slices.ContainsFunc(k.entries, func(other *entry) bool {
		return other.Halted && other.Signer.Identity == e.Signer.Identity
	})
	isNewest := k.findLocked(e.Name) == e
	// The lease is from before the restore, so a later decision about the name is meant for this version too.
	if old != nil && old.Pause != nil && old.Pause.At.After(e.lease.From) {
		e.Pause = old.Pause
	}
	if old != nil && old.Redacted {
		e.redactLines()
	}

	switch {
	case !isNewest:
		e.IsOverlooked = true
		e.setEnd(replaced)
	case old != nil && old.State == stopped && old.Since.After(e.lease.From):
		e.setEnd(stopped)
	case isRevoked:
		e.setEnd(revoked)
	case !k.Storage.Held():
		e.setEnd(restored)
	case e.Pause != nil:
		e.State = paused
	} // Otherwise it stays active until the hold ends, as those of the backup do.

	if isNewest && old != nil && old.State != stopped {
		old.setEnd(replaced)
	}
}

// listRestoreEffects names the schedules that the end of the hold stops.
func (k *Keeper) listRestoreEffects(ctx context.Context) (list []*apipb.RestoreEffect, _ error) {
	if k.Parent != nil { // The parent offers them again.
		return nil, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.awaitPeersLocked(ctx, confirmTime)

	for _, e := range k.entries {
		if !e.isLive() {
			continue
		}

		effect := &apipb.RestoreEffect{
			Kind: "schedule", Name: e.Name, State: "stopped", Machines: fold(e.Among(k.judged)),
			Detail: fmt.Sprintf("%s, signed by %s", e.DescribeTimes(), e.Operator()),
		}
		isOfBackup := func(other *entry) bool { return other.Name == e.Name && !other.IsReturned }
		if e.IsReturned && slices.ContainsFunc(k.entries, isOfBackup) {
			effect.State = "newer"
		} else if e.IsReturned {
			effect.State = "lost"
		}
		list = append(list, effect)
	}

	if unasked := k.findUnaskedLocked(); len(unasked) > 0 {
		list = append(list, &apipb.RestoreEffect{Kind: "schedule", State: "unknown", Machines: fold(unasked)})
	}
	return list, nil
}

// describeOverlookedLocked completes a sentence about a version that came back only after its name was signed again.
func (k *Keeper) describeOverlookedLocked(e *entry) string {
	if !e.IsOverlooked {
		return ""
	}

	next := k.entries[min(slices.Index(k.entries, e)+1, len(k.entries)-1)]
	if next.Name != e.Name || !next.isLive() || next.IsReturned || next.Since.Before(k.Storage.Restore().Ended) {
		return ""
	}
	return fmt.Sprintf("was signed before a machine returned the version of %s, which a restore had lost; set or sign "+
		"it again after you have read: dominion schedule show %s", phrase.StampOf(&e.From), e.ID)
}
