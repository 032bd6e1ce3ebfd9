package former

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/overlord/caller"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/schedules"
	"dominion/target"
)

const (
	day = 24 * time.Hour
	// keptFor is how long a schedule stays after its end. A machine that is cut off may bring results until then.
	keptFor  = schedules.LeaseLife + 5*day
	warnTime = 14 * day // An event is open so long before a schedule or its lease ends.
)

// isLive reports whether the schedule has not ended for good.
func (e *entry) isLive() bool { return e.State == active || e.State == paused || e.State == lapsed }

// awaitsSigner reports whether the schedule has ended without anybody's wish.
func (e *entry) awaitsSigner() bool { return e.State == revoked || e.State == restored }

// reviewLocked ends, renews and removes schedules.
func (k *Keeper) reviewLocked(ctx context.Context) (err error) {
	now, sure := k.TrustedTime()
	for _, e := range slices.Clone(k.entries) {
		k.dropKeptStepsLocked(e)
		if e.needsJudging() && e.work != nil && k.judge.Now().HasTimeChanged(e.work) {
			k.replanLocked()
		}
		_, isRevoked := k.Access.IsRevoked(e.Signer.Leaf)
		switch {
		case !e.isLive():
			if sure && now.Sub(e.Since) > keptFor && len(e.Open) == 0 && !e.awaitsSigner() {
				err = errors.Join(err, k.removeLocked(ctx, e))
			}
		case isRevoked:
			err = errors.Join(err, k.endLocked(ctx, e, revoked, k.Actor()))
		case k.Parent != nil:
		case !e.Restore.Equal(k.Storage.Restore().Ended): // It may have been stopped since the backup.
			err = errors.Join(err, k.endLocked(ctx, e, restored, k.Actor()))
		case sure && e.IsOver(now):
			err = errors.Join(err, k.endLocked(ctx, e, ended, k.Actor()))
		default:
			err = errors.Join(err, k.renewLocked(ctx, e, now, sure))
		}
	}
	return err
}

func (k *Keeper) removeLocked(ctx context.Context, e *entry) error {
	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.DeleteSchedule(ctx, e.ID) })
	if err == nil {
		k.entries = slices.DeleteFunc(k.entries, func(other *entry) bool { return other == e })
		k.replanLocked()
	}
	return err
}

// setEnd changes the state. A schedule that nobody can sign again loses its steps.
func (e *entry) setEnd(state string) {
	if state == replaced && e.awaitsSigner() {
		e.ReplacedIn = e.State
	}
	e.State, e.Since, e.dirty = state, time.Now(), true
	if state == stopped || state == replaced || state == withdrawn {
		e.signed, e.list = e.signed.WithoutSteps(), nil
	}
}

// endLocked takes effect even if the store fails.
func (k *Keeper) endLocked(ctx context.Context, e *entry, state, actor string) error {
	k.setEndLocked(e, state)
	k.replanLocked()
	ctx, row := store.Urgent(context.WithoutCancel(ctx)), e.row()
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{
			Actor: actor, Action: "schedule.end", Subject: "schedule/" + e.Name, Detail: state,
		})
		return errors.Join(err, tx.PutSchedule(ctx, row))
	})
}

// renewLocked signs a new lease each day while the signer has a valid certificate with the same teams.
func (k *Keeper) renewLocked(ctx context.Context, e *entry, now time.Time, sure bool) error {
	if k.Keys.Root != nil && now.Sub(e.lease.From).Abs() > day && now.After(e.renewAt) {
		certs, err := k.Storage.DB.CertsOf(ctx, string(pki.Operator), e.Operator())
		if err != nil {
			return err
		}
		vouches := func(c enrol.Cert) bool { return c.Live(now) && c.HasTeamsOf(e.Signer.Leaf) }
		if e.Operator() != caller.Root && !slices.ContainsFunc(certs, vouches) {
			e.renewAt = now.Add(time.Minute)
		} else if lease, err := schedules.SignLease(k.Keys.Root, e.ID, now); err != nil {
			return err
		} else {
			k.setLeaseLocked(e, lease)
		}
	}
	if covers := e.lease.Covers(now); covers && e.State == lapsed || !covers && sure && e.State == active {
		e.State, e.Cursor, e.dirty = map[bool]string{true: active, false: lapsed}[covers], now, true
		k.replanLocked()
	}
	return nil
}

func (k *Keeper) setLeaseLocked(e *entry, lease []byte) {
	e.Lease, e.lease, e.dirty = lease, schedules.OpenLease(k.Trust.Root(), e.ID, lease), true
	k.replanLocked()
}

// SignedBy returns the schedules that end when an operator is revoked.
func (k *Keeper) SignedBy(operator string, v enrol.Revocation) (names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range k.entries {
		key := pki.FingerprintOf(e.Signer.Leaf)
		stays := slices.ContainsFunc(v.OtherKeys, func(c enrol.Cert) bool { return c.Fingerprint == key })
		if e.Operator() == operator && e.isLive() && !stays {
			names = append(names, e.Name)
		}
	}
	return names
}

// Halt ends the running steps of a removed operator, also those of schedules that have ended before.
func (k *Keeper) Halt(signer pki.Identity) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range k.entries {
		if e.Signer.Identity == signer {
			e.Halted, e.dirty = true, true
			k.replanLocked()
		}
	}
}

// Revoke ends schedules, whose certificate may be too old for the revocation list. It returns the folded machines that
// may still run each.
func (k *Keeper) Revoke(ctx context.Context, names []string) (mayRun map[string]string) {
	if len(names) == 0 {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range names {
		if e := k.findLocked(name); e != nil && e.isLive() {
			if err := k.endLocked(ctx, e, revoked, k.Actor()); err != nil {
				k.Log.Error("end of a schedule not stored yet", "name", name, "error", err)
			}
		}
	}
	k.awaitPeersLocked(ctx, confirmTime)
	mayRun = make(map[string]string)
	for _, name := range names {
		if machines := k.listMayRunLocked(name); machines != "" {
			mayRun[name] = machines
		}
	}
	return mayRun
}

// listMayRunLocked folds the machines that may run a version of a schedule that they must not.
func (k *Keeper) listMayRunLocked(name string) string {
	var machines []string
	for _, e := range k.entries {
		if e.Name == name {
			machines = append(machines, unfold(e.MayRun)...)
		}
	}
	return fold(machines)
}

func fold(names []string) string {
	return target.Fold(slices.Compact(slices.Sorted(slices.Values(names))))
}
