package scheduler

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/schedules"
)

const (
	day = 24 * time.Hour
	// keptFor is how long a schedule stays after its end. A machine that is cut off may bring results until then.
	keptFor  = schedules.LeaseLife + 5*day
	warnTime = 14 * day // An event is open so long before a schedule or its lease ends.
)

// reviewVersions makes the transitions that no command asks for. The caller holds k.writing.
func (k *Keeper) reviewVersions(ctx context.Context) (err error) {
	leases := make(map[string][]byte)
	for _, e := range k.plan.Load().entries {
		lease, notSigned := k.signLease(ctx, e)
		leases[e.ID], err = lease, errors.Join(err, notSigned)
	}

	k.change(func(d *draft) {
		for _, e := range slices.Clone(d.entries) {
			if _, isRevoked := k.Access.IsRevoked(e.Signer.Leaf); isRevoked {
				d.endEntry(e, revoked, k.Actor())
			}
			if k.mayReview() {
				d.reviewEntry(e, leases[e.ID])
			}
		}
	})
	return err
}

// reviewEntry ends, renews or removes a version. lease is nil unless there is a new one.
func (d *draft) reviewEntry(e *entry, lease []byte) {
	age := time.Since(e.Since)
	if e.Kept != nil && age > confirmTime && (age > e.Timeout+reportTime || !d.isInRun(e)) {
		e.Kept, e.list = nil, nil
	}

	switch now, sure := d.TrustedTime(); {
	case !e.isLive():
		if sure && now.Sub(e.Since) > keptFor && len(e.book.Load().Open) == 0 && !e.awaitsSigner() {
			d.removeEntry(e)
		}
	case d.Parent != nil:
	case !e.Restore.Equal(d.Storage.RestoredAt()):
		d.endEntry(e, restored, d.Actor())
	case sure && e.IsOver(now):
		d.endEntry(e, ended, d.Actor())
	case lease != nil:
		e.setLease(d.Trust.Root(), lease)
		d.reviewEntry(e, nil)
	case e.State == lapsed && e.lease.Covers(now):
		e.moveTo(active)
		e.setCursor(now)
	case e.State == active && sure && !e.lease.Covers(now):
		e.moveTo(lapsed)
		e.setCursor(now)
	}
}

// signLease returns a new lease each day while the signer is admitted, or else nil. It also notes whether the signer
// has a valid login.
func (k *Keeper) signLease(ctx context.Context, e *entry) ([]byte, error) {
	now, _ := k.TrustedTime()
	isDue := now.Sub(e.lease.From).Abs() > day && k.Keys.Root != nil
	mayLackLogin := now.After(e.Signer.Leaf.NotAfter) && k.Parent == nil
	needsCheck := (isDue || mayLackLogin) && now.Sub(e.checkedAt).Abs() >= time.Minute
	if !needsCheck || !e.isLive() || !k.mayReview() {
		return nil, nil
	}

	certs, err := k.Storage.DB.CertsOf(ctx, string(pki.Operator), e.Operator())
	if err != nil {
		return nil, err
	}
	isLogin := func(c enrol.Cert) bool { return c.Live(now) && c.HasTeamsOf(e.Signer.Leaf) }
	hasLogin := e.Operator() == caller.Root || slices.ContainsFunc(certs, isLogin)
	e.lacksLogin.Store(!hasLogin)

	if isAdmitted := hasLogin || k.outlastsLogin(e, certs); isDue && isAdmitted {
		return schedules.SignLease(k.Keys.Root, e.ID, now)
	}
	e.checkedAt = now
	return nil, nil
}

// outlastsLogin reports whether a schedule goes on while its signer has no valid login. certs are the signer's.
func (k *Keeper) outlastsLogin(e *entry, certs []enrol.Cert) bool {
	if pki.IsSignOn(e.Signer.Leaf) { // Nothing else shows that the provider has removed the person.
		return false
	}

	key := pki.FingerprintOf(e.Signer.Leaf)
	revokesKey := func(c enrol.Cert) bool {
		return c.Fingerprint == key && !c.Revoked.IsZero() && c.Reason != pki.Replaced
	}
	return e.lease.End().After(k.Storage.Cutoffs().Upgrade) && !slices.ContainsFunc(certs, revokesKey)
}
