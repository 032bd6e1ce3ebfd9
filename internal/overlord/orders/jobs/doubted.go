package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/wire/session"
)

// This file stops the orders that are not in Table because of a restore: see IsDoubted.

// StopAfterRestore lets only the running calls and the cleanup of steps go on, because the parent doubts the order.
func (r *Running) StopAfterRestore() {
	r.refuse(recheck.Refusal{Machines: r.Run.Plan.Machines(), Why: errDoubted, AllowsCleanup: true})
	r.jm.keepStops()
}

// cancelLost cancels an order that the store has lost, and returns the machines that had it. Only root on this host
// may, since nobody knows whose order it is.
func (jm *Manager) cancelLost(ctx context.Context, id call.JobID, notFound error) ([]string, error) {
	c := caller.From(ctx)
	if isDoubted, err := jm.IsDoubted(ctx, id); !isDoubted || !c.Local {
		return nil, cmp.Or(err, notFound)
	}

	had, err := jm.withdrawn.Cancel(ctx, &jm.Fleet, id, confirmTime)
	if len(had) == 0 {
		return nil, cmp.Or(err, notFound)
	}

	return had, jm.auditLostCancel(ctx, id)
}

func (jm *Manager) auditLostCancel(ctx context.Context, id call.JobID) error {
	note := jm.Storage.NewStopNote(unstoredstops.JobCancel, caller.From(ctx).Actor(), id.String())
	record := &auditpb.Record{Actor: note.Actor, Action: "job.cancel", Subject: id.String(), Detail: "lost in a restore"}
	return jm.auditStop(ctx, note, record)
}

func (jm *Manager) auditStop(ctx context.Context, note *unstoredstops.Note, record *auditpb.Record) error {
	return jm.Storage.RetryStop(note, func(ctx context.Context) error { return jm.Storage.Record(ctx, record) })(ctx)
}

// answerStop is StopForParent, unless the order is doubted. It records new refusals, so that machines witness them.
func (jm *Manager) answerStop(ctx context.Context, raw []byte) (out session.StopResult, _ error) {
	var in session.StopArgs
	_ = json.Unmarshal(raw, &in) // StopForParent checks the arguments.
	id, _ := call.ParseJobID(in.Job)
	countRefused := func() (n int) {
		jm.stops.with(id, func(st *stop) { n = len(st.why) })
		return n
	}

	before := countRefused()
	out, err := jm.StopForParent(ctx, jm.Parent.Name, raw)
	if err != nil {
		return out, err
	}
	if countRefused() > before && !isCancellation(in.Refused) {
		record := &auditpb.Record{Actor: jm.Actor(), Action: "parent.refusal", Subject: id.String()}
		if err := jm.auditStop(ctx, nil, record); err != nil {
			return out, err
		}
	}

	if isDoubted, err := jm.IsDoubted(ctx, id); !isDoubted {
		return out, err
	}
	return relayLost(ctx, &jm.Fleet, id, in.Refused, belowTime)
}

// listReviewed returns the jobs of Table, and a copy of each held job that does not run.
func (jm *Manager) listReviewed() []*Running {
	all := jm.Table.All()
	for _, r := range jm.held.Range {
		if r := r.(*Running); r != nil && jm.Storage.Held() {
			all = append(all, r)
		}
	}
	return all
}

// listHeldOf returns the copies of an order's held jobs. A stop must stay with them, because root may keep them.
func (jm *Manager) listHeldOf(order call.JobID) []*Running {
	if !jm.Storage.Held() {
		return nil
	}
	isOther := func(r *Running) bool { return !r.isHeldCopy || r.Run.Plan.Order.Job != order }
	return slices.DeleteFunc(jm.listReviewed(), isOther)
}

// cancelHeld tells all machines of a held job, whatever the backup knew of them. It reports whether the job is held.
func (jm *Manager) cancelHeld(id call.JobID, halts bool) bool {
	held, _ := jm.held.Load(id)
	r, _ := held.(*Running)
	if r == nil || !jm.Storage.Held() {
		return false
	}

	f := recheck.Refusal{Machines: r.Run.Plan.Machines(), Why: recheck.ErrCancelled}
	if halts {
		f.Why = recheck.ErrHalted
	}
	r.refuseHeld(f)
	return true
}

// refuseHeld is refuse for the copy of a held job. Any of its machines may have got the order since the backup.
func (r *Running) refuseHeld(f recheck.Refusal) {
	holders := make(map[string]string)
	for _, m := range f.Machines {
		if r.Run.Pending(m) {
			holders[m] = r.Run.NextHop(m)
		}
	}
	f.Machines = slices.Sorted(maps.Keys(holders))
	r.jm.tell(r.jm.stops.add(r.newStop(), f, holders))
}
