package former

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/jobs"
	"dominion/internal/store"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/mask"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/private"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// maxVersions limits the entries, with those that have ended.
const maxVersions = 10 * schedules.Max

func (k *Keeper) newEntry(signed schedules.Signed) (*entry, *steps.Plan, error) {
	doc, err := signed.Open(k.Trust)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	return k.buildEntry(doc, signed)
}

func (k *Keeper) buildEntry(doc *schedules.Opened, signed schedules.Signed) (*entry, *steps.Plan, error) {
	list, err := steps.Parse(signed.Args)
	if err != nil {
		return nil, nil, err
	}
	p, now := steps.NewPlan(list, k.Methods.Versions), time.Now()
	e := &entry{Opened: doc, signed: signed, state: state{
		State: active, Since: now, SetAt: now, Cursor: now.Add(confirmTime), Restore: k.Storage.Restore().Ended,
		Line: p.Line(signed.Salt), Rights: policy.ListMethods(p.Calls()), Timeout: p.Timeout, DryRun: p.DryRun,
	}}
	for i := range p.Steps {
		e.Lines = append(e.Lines, p.StepLine(i, signed.Salt))
	}
	return e, p, nil
}

// listCalls returns the steps as a policy sees them.
func (k *Keeper) listCalls(e *entry) []policy.Call {
	if plan, _ := k.findPlan(e); plan != nil {
		return plan.Calls()
	}
	return policy.CallsOf(e.Rights...)
}

// describeSetting has no arguments, since audit redact reaches only the records of runs.
func (e *entry) describeSetting(actor string) *auditpb.Record {
	detail := fmt.Sprintf("%.1000s on %.1000s, %s, until %s; signed by %s; id %.12s", strings.Join(e.Rights, ", "),
		e.DescribeTarget(), e.DescribeTimes(), phrase.StampOf(&e.Until), e.Signer.Identity, e.ID)
	return &auditpb.Record{
		Actor: actor, Action: "schedule.set", Subject: "schedule/" + e.Name, Detail: detail,
		Statement: []byte(encode(e.signed.WithoutSteps())),
	}
}

// SetSchedule implements ScheduleServiceHandler.
func (k *Keeper) SetSchedule(
	ctx context.Context, r *connect.Request[apipb.SetScheduleRequest],
) (*connect.Response[apipb.Schedule], error) {
	e, err := k.readRequest(ctx, r.Msg)
	if err != nil {
		return nil, err
	}
	loss := k.checkReplacement(ctx, e) // It may wait for sub-overlords, so it comes before the lock.
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.findLocked(e.Name)
	if err := k.admitLocked(ctx, e, old); err != nil {
		return nil, err
	}
	if err := k.admitApprovalLocked(e, old); err != nil {
		return nil, err
	}
	if err := cmp.Or(k.makeRoomLocked(ctx, old), loss); err != nil {
		return nil, err
	}
	var rows []store.Schedule
	isReplacing := old != nil && old.State != stopped
	if isReplacing {
		e.inheritControls(old)
		gone := *old
		k.setEndLocked(&gone, replaced)
		rows = append(rows, gone.row())
	}
	rows = append(rows, e.row())

	// Memory must learn the outcome.
	sure, record := context.WithoutCancel(ctx), e.describeSetting(caller.From(ctx).Actor())
	if err := k.Storage.DB.Update(sure, func(tx *store.Tx) error {
		_, err := tx.Audit(record)
		for _, row := range rows {
			err = errors.Join(err, tx.PutSchedule(sure, row))
		}
		return err
	}); err != nil {
		return nil, err
	}
	if isReplacing {
		k.setEndLocked(old, replaced)
	}
	k.addLocked(e)
	k.awaitPeersLocked(ctx, confirmTime)
	return connect.NewResponse(k.describeForCallerLocked(ctx, e)), nil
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
	if err := cmp.Or(k.checkIsTop(), k.Storage.CheckNotHeld()); err != nil {
		return err
	}
	if k.Keys.Root == nil {
		return call.Errorf(call.Unavailable, "a schedule needs the root key, which this standby host lacks")
	}
	return nil
}

func (k *Keeper) checkAddressAndTime(e *entry) error {
	switch now := time.Now(); {
	case e.Overlord != k.Config.Name:
		return call.Errorf(call.Invalid, "the schedule is for another overlord, %.80q", e.Overlord)
	case now.Sub(e.From).Abs() > call.Tolerance+e.Spread+e.timeForApproval() || e.Serial > 1<<53:
		return call.Errorf(call.ClockSkew, "it was signed at %s, and the overlord's clock shows %s",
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
		return call.Errorf(call.Invalid, "the top overlord keeps all schedules, also for the machines of this one")
	}
	return nil
}

// admitLocked checks the rights and the serial number. old may be nil.
func (k *Keeper) admitLocked(ctx context.Context, e, old *entry) error {
	d := k.Directory.Now()
	known := d.Names.Without(d.ListOverlords()).With(k.judged...)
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
		return call.Errorf(call.Conflict, "somebody has just changed the schedule %s; try again", e.Name)
	}
	return nil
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
	r := policy.Request{Calls: k.listCalls(e), Count: len(machines), At: e.Next(time.Now())}
	return k.Access.AdmitOn(ctx, r, machines, "schedule/"+e.Name)
}

func (k *Keeper) makeRoomLocked(ctx context.Context, replacing *entry) error {
	oldest, err := k.findRoomLocked(replacing)
	if oldest == nil {
		return err
	}
	return k.removeLocked(ctx, oldest)
}

// findRoomLocked returns the ended version that must go to make room for a new one, or nil if none must.
func (k *Keeper) findRoomLocked(replacing *entry) (oldest *entry, _ error) {
	count := 0
	for _, e := range k.entries {
		switch {
		case e == replacing:
		case e.isLive() || e.awaitsSigner():
			count++
		case len(e.Open) == 0 && (oldest == nil || e.Since.Before(oldest.Since)):
			oldest = e
		}
	}
	switch full := len(k.entries) >= maxVersions; {
	case count >= schedules.Max, full && oldest == nil:
		return nil, call.Errorf(call.TooMany, "the overlord keeps at most %d schedules; see: dominion schedule remove",
			schedules.Max)
	case full:
		return oldest, nil
	}
	return nil, nil
}

// admitOwner returns nil if the caller has signed a schedule, or has the right to those of others.
func (k *Keeper) admitOwner(ctx context.Context, e *entry) (err error) {
	if caller.From(ctx).Name != e.Operator() {
		_, err = k.Access.Admit(ctx, policy.Schedules, "schedule/"+e.Name)
	}
	return err
}

func errNoSchedule(name string) error {
	return call.Errorf(call.NotFound, "there is no schedule %.60q; see: dominion schedule list", name)
}

// ListSchedules implements ScheduleServiceHandler.
func (k *Keeper) ListSchedules(
	ctx context.Context, r *connect.Request[apipb.ListSchedulesRequest],
) (*connect.Response[apipb.ListSchedulesResponse], error) {
	if r.Msg.Compare {
		k.compareTargets(ctx, func(e *entry) bool {
			return (r.Msg.Name == "" && e.isLive() || e.Name == r.Msg.Name) && k.isVisible(ctx, e)
		})
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.planLocked() // A version of the roster may have come since the last Tend.
	out := new(apipb.ListSchedulesResponse)
	if r.Msg.Name == "" {
		for _, e := range k.entries {
			if k.findLocked(e.Name) == e && k.isVisible(ctx, e) &&
				(e.signed.Args != nil || k.listMayRunLocked(e.Name) != "") {
				out.Schedules = append(out.Schedules, k.describeForCallerLocked(ctx, e))
			}
		}
		return connect.NewResponse(out), nil
	}
	e := k.findLocked(r.Msg.Name)
	if e == nil || !k.isVisible(ctx, e) {
		return nil, errNoSchedule(r.Msg.Name)
	}
	if out.Schedules = append(out.Schedules, k.describeForCallerLocked(ctx, e)); r.Msg.Steps {
		if err := cmp.Or(k.checkIsTop(), k.admitOwner(ctx, e)); err != nil {
			return nil, err
		}
		out.Schedules[0].Document = []byte(encode(e.signed))
		out.Schedules[0].Running, _ = caller.ViewOf(ctx).SelectFolded(policy.Names, fold(k.listRunningLocked(e)))
	}
	return connect.NewResponse(out), nil
}

// describeLocked includes the runs of earlier versions.
func (k *Keeper) describeLocked(e *entry) *apipb.Schedule {
	out := &apipb.Schedule{
		Document: []byte(encode(e.signed.WithoutSteps())), State: e.State, Comment: e.Comment, Lines: e.Lines,
		DryRun: e.DryRun, Machines: e.Machines, Unable: make(map[string]string), MayRun: k.listMayRunLocked(e.Name),
		LeaseMs: apipb.Millis(e.lease.End()), Missed: uint64(max(e.Missed, 0)),
	}
	window := k.findClosedWindowLocked(e)
	if len(window.machines) > 0 {
		out.Unable[window.why] = fold(window.machines)
		out.Machines = fold(nameset.Subtract(unfold(e.Machines), window.machines))
	}
	switch {
	case e.State == active && e.isBlocked, len(window.machines) > 0 && out.Machines == "":
		out.State = schedules.Blocked
	case e.State == active:
		out.NextMs = apipb.Millis(e.Next(time.Now()))
	}
	for why, machines := range e.unable {
		out.Unable[why] = fold(machines)
	}
	e.describeControls(out)
	k.describeAlwaysLocked(e, out)
	k.describeGapsLocked(e, out)
	k.describeTargetLocked(e, out)

	add := func(s summary, job string) {
		out.Runs = append(out.Runs, &apipb.ScheduleRun{
			SlotMs: apipb.Millis(s.Slot), Job: job, Counts: jobs.CountsPB(s.Counts), Changed: uint64(s.Changed),
		})
	}
	for _, version := range k.entries {
		if version.Name != e.Name {
			continue
		}
		for _, s := range version.Closed {
			add(s, version.JobOf(s.Slot).String())
		}
		for _, r := range version.Open {
			add(r.summary, "")
		}
	}
	slices.SortFunc(out.Runs, func(a, b *apipb.ScheduleRun) int { return cmp.Compare(b.SlotMs, a.SlotMs) })
	out.Runs = out.Runs[:min(len(out.Runs), maxShown)]
	return out
}
