package scheduler

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/mask"
	"dominion/internal/text/phrase"
	"dominion/internal/text/private"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
)

// SetSchedule implements ScheduleServiceHandler.
func (k *Keeper) SetSchedule(ctx context.Context, r *apipb.SetScheduleRequest) (*apipb.Schedule, error) {
	e, err := k.readRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	removed := k.FindRemoval(e.Name)
	loss := k.checkReplacement(ctx, e) // It may wait for sub-overlords, so it comes before the lock.
	if err := k.addVersion(ctx, e, removed, loss); err != nil {
		return nil, err
	}
	return k.awaitSchedule(ctx, e.ID)
}

// addVersion admits and stores a version. removed is the name's last removal before the request, and loss is the
// result of checkReplacement.
func (k *Keeper) addVersion(ctx context.Context, signed *entry, removed time.Time, loss error) error {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	if err := k.admitVersion(ctx, k.readPlan(), signed); err != nil {
		return err
	}

	k.arriving.Store(signed)
	defer k.arriving.Store(nil)
	return k.grant(ctx, func(d *draft) error {
		old := d.findEntry(signed.Name)
		if old != nil && old.State == stopped && !old.Since.Equal(removed) {
			return errJustChanged(old.Name)
		}
		oldest, full := d.findRoom(old)
		if err := cmp.Or(k.admitApproval(signed, old), full, loss); err != nil {
			return err
		}

		d.removeEntry(oldest)
		e := d.addEntry(*signed)
		e.setCursor(time.Now().Add(confirmTime)) // The write may have taken long.
		if old != nil && old.State != stopped {
			e.inheritControls(old)
			d.moveEntry(old, replaced)
		}
		d.records = append(d.records, e.describeSetting(caller.From(ctx).Actor()))
		return nil
	})
}

// readRequest makes the checks that need no other schedule.
func (k *Keeper) readRequest(ctx context.Context, r *apipb.SetScheduleRequest) (*entry, error) {
	if err := k.checkCanSet(); err != nil {
		return nil, err
	}
	var signed schedules.Signed
	if err := json.Unmarshal(r.Document, &signed); err != nil {
		return nil, call.Errorf(call.Invalid, "document: %v", err)
	}
	e, plan, err := k.newEntry(signed)
	switch c, now := caller.From(ctx), time.Now(); {
	case err != nil:
		return nil, err
	case e.Signer.Identity != c.Identity || now.After(e.Signer.Leaf.NotAfter):
		return nil, call.Errorf(call.Denied, "the schedule is not signed with a valid certificate of %s", c.Identity)
	}
	if err := k.checkAddressAndTime(e); err != nil {
		return nil, err
	}
	e.Comment = truncate.Line(mask.Text(r.Comment), call.MaxComment)
	e.Lease, err = schedules.SignLease(k.Keys.Root, e.ID, time.Now())
	return e, cmp.Or(err, k.Access.NotRevoked(e.Signer), private.Error(signed.Salt, e.CheckSteps(plan)))
}

func (k *Keeper) checkCanSet() error {
	if err := cmp.Or(k.checkIsTop(), k.checkTakesNews()); err != nil {
		return err
	}
	if k.Keys.Root == nil {
		return call.Errorf(call.Unavailable, "setting a schedule requires the root key, which this standby host "+
			"does not have")
	}
	return nil
}

func (k *Keeper) checkAddressAndTime(e *entry) error {
	switch now := time.Now(); {
	case e.Overlord != k.Config.Name:
		return call.Errorf(call.Invalid, "the schedule was signed for a different overlord, %.80q", e.Overlord)
	case now.Sub(e.From).Abs() > call.Tolerance+e.Spread+e.timeForApproval() || e.Serial > 1<<53:
		return call.Errorf(call.ClockSkew, "the schedule was signed at %s, but the overlord's clock shows %s",
			phrase.StampOf(&e.From), phrase.StampOf(&now))
	}
	return nil
}

// timeForApproval returns how long the schedule may have waited since it was signed.
func (e *entry) timeForApproval() time.Duration {
	if e.Claim.Evidence == nil || len(e.Claim.Signed.Approvals) == 0 {
		return 0
	}
	return roster.MaxWait
}

func (k *Keeper) checkIsTop() error {
	if k.Parent != nil {
		return call.Errorf(call.Invalid, "schedules are managed on the top overlord, including those for this "+
			"overlord's machines")
	}
	return nil
}

// admitVersion checks the rights and the serial number.
func (k *Keeper) admitVersion(ctx context.Context, p *plan, e *entry) error {
	d, old := k.Directory.Now(), p.findEntry(e.Name)
	known := d.Names.Without(d.ListOverlords()).With(p.judged...)
	machines := caller.ViewOf(ctx).Select(policy.Names, e.Among(known.List()))
	if err := k.admitSteps(ctx, e, machines); err != nil {
		return err
	}
	if old != nil && old.State != stopped {
		if err := k.admitOwner(ctx, old); err != nil {
			return err
		}
	}
	if old != nil && e.Serial <= old.Serial {
		return errJustChanged(e.Name)
	}
	return nil
}

func errJustChanged(name string) error {
	return call.Errorf(call.Conflict, "someone else has just changed the schedule %s; try again", name)
}

// admitSteps returns nil if the caller may call each step on some machines.
func (k *Keeper) admitSteps(ctx context.Context, e *entry, machines []string) error {
	c, rights := caller.From(ctx), k.Access.Policy()
	for _, right := range e.Rights {
		if len(machines) == 0 && !c.Local && !rights.Somewhere(c.Subject(), right) {
			k.Access.AuditDenied(ctx, c, right, "schedule/"+e.Name, auditindex.DeniedEverywhere)
			return call.Errorf(call.Denied, "operator %q may not call %s on any machine%s", c.Name, right,
				rights.Explain(c.Subject(), right))
		}
	}
	r := policy.Request{Calls: e.listCalls(), Count: len(machines), At: e.Next(time.Now())}
	return k.Access.AdmitOn(ctx, r, machines, "schedule/"+e.Name)
}

// admitOwner returns nil if the caller has signed a schedule, or has the right to those of others.
func (k *Keeper) admitOwner(ctx context.Context, e *entry) (err error) {
	if caller.From(ctx).Name != e.Operator() {
		_, err = k.Access.Admit(ctx, policy.Schedules, "schedule/"+e.Name)
	}
	return err
}

func errNoSchedule(name string) error {
	return call.Errorf(call.NotFound, "unknown schedule %.60q; see: dominion schedule list", name)
}
