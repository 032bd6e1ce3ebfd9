package storage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/wire/enrol"
)

// A store that was restored lacks the revocations and cancellations since its backup. So it is on hold until root
// confirms it: see package recovery.

// restores caches the store's Restore. A change is in force at once, and is stored by SaveRestore.
type restores struct {
	now     atomic.Pointer[store.Restore] // It is never modified.
	changed chan struct{}                 // It has capacity 1, and is filled by each change.
	mu      sync.Mutex                    // It serialises the changes.

	saving sync.Mutex     // It is held while the state is stored.
	saved  *store.Restore // It is guarded by saving.
}

// Restore returns what is known about restores. The caller must not change it.
func (k *Storage) Restore() *store.Restore { return k.restores.now.Load() }

// Held reports whether the store is on hold after a restore.
func (k *Storage) Held() bool { return k.Restore().Held() }

// CheckNotHeld returns an error with code Unavailable while the store is on hold.
func (k *Storage) CheckNotHeld() error {
	if !k.Held() {
		return nil
	}
	return call.Errorf(call.Unavailable, "overlord/%s was restored from a backup, and serves only root on its host until root runs there: dominion recover",
		k.logKey.Overlord)
}

// IsSound reports whether the store is known to be neither an older copy nor damaged. Otherwise no open job runs, and
// the audit log takes no ordinary record.
func (k *Storage) IsSound() bool { return !k.Held() && k.AuditProblem() == "" }

// RestoredAt returns when the last restore was confirmed, or the zero time.
func (k *Storage) RestoredAt() time.Time { return k.Restore().Ended }

// WasRestoredAfter reports whether the last restore was confirmed after a time.
func (k *Storage) WasRestoredAfter(t time.Time) bool { return k.Restore().EndedAfter(t) }

// MayPredateRestore reports whether something that was stored at a time may come from a backup.
func (k *Storage) MayPredateRestore(t time.Time) bool { return k.Restore().MayPredate(t) }

// ListBans returns the identities that were revoked since a restore, with the reason. The caller must not change them.
func (k *Storage) ListBans() map[string]string { return k.Restore().Banned }

// ChangeRestore lets change edit a copy of the state, and puts that in force.
func (k *Storage) ChangeRestore(change func(*store.Restore)) {
	k.restores.mu.Lock()
	defer k.restores.mu.Unlock()
	next := *k.Restore()
	next.Revoked = slices.Clone(next.Revoked)
	next.Banned = maps.Clone(next.Banned)
	change(&next)
	k.restores.now.Store(&next)
	await.Notify(k.restores.changed)
}

// RestoreChanged returns a channel, for one receiver, that tells of changes which SaveRestore has to store.
func (k *Storage) RestoreChanged() <-chan struct{} { return k.restores.changed }

// SaveRestore stores the state if it has changed. It needs no free disk.
func (k *Storage) SaveRestore(ctx context.Context) error {
	k.restores.saving.Lock()
	defer k.restores.saving.Unlock()
	now := k.Restore()
	if now == k.restores.saved {
		return nil
	}
	err := k.DB.Update(store.Urgent(ctx), func(tx *store.Tx) error {
		if now.Held() && !k.restores.saved.Held() && k.DB.AuditProblem() == "" {
			began := k.Recorded.UTC().Format(time.RFC3339Nano)
			if _, err := tx.Audit(&auditpb.Record{
				Actor: "overlord/" + k.logKey.Overlord, Action: audit.ActionRestored,
				Subject: began, Detail: now.Why,
			}); err != nil {
				return err
			}
		}
		return tx.SetRestore(ctx, now)
	})
	if err != nil {
		return err
	}
	k.restores.saved = now
	return nil
}

// Hold puts the store on hold, unless it is. why names the proof that it is an older copy.
func (k *Storage) Hold(ctx context.Context, why string) {
	if k.Held() {
		return
	}
	k.mark.freeze()
	k.ChangeRestore(func(r *store.Restore) {
		if !r.Held() {
			r.Since = time.Now()
			r.Why = why
			k.log.Error("the store was restored; only root on this host has access", "proof", why, "next",
				"dominion recover")
		}
	})
}

// EndHold ends the hold in one transaction with the writes of finish.
func (k *Storage) EndHold(ctx context.Context, finish func(*store.Tx) error) error {
	k.restores.saving.Lock()
	defer k.restores.saving.Unlock()
	ended := &store.Restore{Ended: time.Now(), Banned: k.Restore().Banned}
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		if err := finish(tx); err != nil {
			return err
		}
		return tx.SetRestore(ctx, ended)
	})
	if err != nil {
		return err
	}
	k.restores.saved = ended
	k.ChangeRestore(func(r *store.Restore) { *r = store.Restore{Ended: ended.Ended, Banned: r.Banned} })
	k.followMark()
	return nil
}

// loadRestore reads the state, and begins a hold if the store or the files beside it show a restore. joined says that
// this host got its keys from another host, so that it may never have had the store.
func (k *Storage) loadRestore(ctx context.Context, joined bool) error {
	stored, err := k.DB.Restore(ctx)
	if err != nil {
		return err
	}
	k.restores.saved = stored
	k.restores.now.Store(stored)
	why, err := k.findRestore(ctx, joined)
	if err != nil {
		return err
	}
	if why == "" && !k.Held() {
		k.followMark()
		return nil
	}
	k.Hold(ctx, why)
	// This also has an unchanged state saved, because a backup that was made during a hold has MetaRestored too.
	k.ChangeRestore(func(r *store.Restore) {
		r.IsStoreLost = r.IsStoreLost || k.LogSize() == 0 && exists(k.dir, statedir.StoreLost)
	})
	if err := k.SaveRestore(ctx); err != nil {
		return fmt.Errorf("save the restore hold: %w", err)
	}
	return k.dir.Remove(statedir.StoreLost)
}

// findRestore returns the proof that the store is an older copy, or "".
func (k *Storage) findRestore(ctx context.Context, joined bool) (why string, err error) {
	switch made, found, err := store.MetaRestored.Get(ctx, k.DB); {
	case found:
		return "it is the backup of " + made, nil
	case err != nil:
		return "", err
	}
	outside, err := k.OutsideCheckpoint()
	if err != nil {
		return "", err
	}
	mark := readMark(k.dir)
	for _, note := range [][]byte{mark, outside} {
		c, err := audit.OpenCheckpoint(note, k.logKey)
		if err != nil {
			continue
		}
		head, err := k.DB.HeadFor(ctx, note)
		if err != nil {
			return "", err
		}
		if k.lacks(c, head) {
			return fmt.Sprintf("it has %d audit records, and had %d before", k.LogSize(), c.Size), nil
		}
	}
	if k.LogSize() == 0 && exists(k.dir, statedir.StoreLost) { // A new store has another log id than those notes.
		return "it was lost, and began anew", nil
	}
	// Every release writes its address at each start, so a directory without it was put together from a backup.
	if mark == nil && !joined && k.LogSize() > 0 && !exists(k.dir, statedir.Address) {
		return "it was put into a new state directory", nil
	}
	return "", nil
}

// followMark keeps the mark equal to the store from now on.
func (k *Storage) followMark() {
	if k.Held() || k.DB.AuditProblem() != "" { // The mark is evidence.
		return
	}
	newest := func() []byte { _, note := k.DB.Checkpoint(); return note }
	if err := errors.Join(k.mark.follow(k.dir, newest), k.dir.Remove(statedir.StoreLost)); err != nil {
		k.log.Warn("cannot save the audit checkpoint in the state directory; only the machines can now detect a "+
			"restored store", "error", err)
	}
}

// Cutoffs returns the times before which whatever has expired waits for an operator.
func (k *Storage) Cutoffs() enrol.Cutoffs {
	restore := k.Restore()
	if restore.Held() {
		return enrol.Cutoffs{Upgrade: k.RenewsSince, Restore: time.Now()}
	}
	return enrol.Cutoffs{Upgrade: k.RenewsSince, Restore: restore.Ended}
}
