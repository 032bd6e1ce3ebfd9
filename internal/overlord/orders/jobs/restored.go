package jobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/text/errtext"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// After a restore, the open jobs of the store are held: they stay out of Table until root has decided about each.
// But a machine starts a timed order by itself, and may have been away when that order was cancelled. So the overlord
// withdraws the timed orders that it does not know at once, and the held ones shortly before their time.

const (
	withdrawAhead = 10 * time.Second // It covers the difference between two clocks that are kept in time.
	maxStrays     = 1 << 20          // So many announced jobs, of all machines, are looked at at a time.
)

// HeldJobs returns the jobs that wait for root's decision.
func (jm *Manager) HeldJobs(ctx context.Context) ([]*apipb.Job, error) {
	open, err := jm.Storage.DB.OpenJobs(ctx)
	var out []*apipb.Job
	for _, j := range open {
		if jm.isHeld(j.ID) {
			out = append(out, jm.jobPB(j))
		}
	}
	return out, err
}

// HoldOpen notes the jobs that an earlier process left open, in place of LoadOpen.
func (jm *Manager) HoldOpen(ctx context.Context) error {
	open, err := jm.Storage.DB.OpenJobs(ctx)
	for _, j := range open {
		r, unreadable := jm.resume(ctx, j)
		if unreadable == nil { // Otherwise the end of the hold closes it.
			r.isHeldCopy = true
			r.copied.End()
		}
		jm.held.Store(j.ID, r)
	}
	return err
}

func (jm *Manager) isHeld(id call.JobID) bool {
	_, is := jm.held.Load(id)
	return is
}

// awaitsRecovery reports whether a job was open in the backup, and root has yet to decide about it.
func (jm *Manager) awaitsRecovery(id call.JobID) bool { return jm.isHeld(id) && jm.Storage.Held() }

// isLeftOnMachine reports whether a result must wait on its machine until the hold ends. r is nil unless its job runs.
func (jm *Manager) isLeftOnMachine(r *Running) bool { return r == nil && jm.Storage.Held() }

// CheckTakesOrders refuses the parent's orders during a hold, when the store may lack their cancellation.
func (jm *Manager) CheckTakesOrders() error { return jm.Storage.CheckNotHeld() }

// predatesRestore reports whether the last restore may have lost results of a job. A parent may repeat an order that
// this store has lost altogether, so for its orders the time of the signature counts.
func (jm *Manager) predatesRestore(p *job.Plan) bool {
	began := p.Created
	if p.Part {
		began = p.Order.IssuedAt
	}
	return jm.isHeld(p.ID) || jm.Storage.WasRestoredAfter(began)
}

// wasClosedBeforeRestore reports whether a job was closed in the backup. The store then cannot know of its reruns.
func (jm *Manager) wasClosedBeforeRestore(j store.Job) bool {
	return !j.Closed.IsZero() && jm.Storage.MayPredateRestore(j.Closed)
}

// CheckNotLost returns an error with the code Unknown if a restore may have lost the job of an order.
func (jm *Manager) CheckNotLost(ctx context.Context, order call.JobID) error {
	if isDoubted, err := jm.IsDoubted(ctx, order); !isDoubted {
		return err
	}
	return call.Errorf(call.Unknown, "it has no record of the order%s", errtext.BeforeRestore)
}

// IsDoubted reports whether a restore may have lost the cancellation of an order.
func (jm *Manager) IsDoubted(ctx context.Context, order call.JobID) (bool, error) {
	if len(jm.Table.Of(order)) > 0 || !jm.Storage.MayPredateRestore(order.Time()) {
		return false, nil
	}
	_, err := jm.Storage.DB.Job(ctx, order)
	if errors.Is(err, store.ErrNotFound) {
		return true, nil
	}
	return jm.awaitsRecovery(order), err
}

// withdrawStrays looks at the jobs that a machine announces and that are not running here, until none of them waits
// on the machine or its session ends.
func (jm *Manager) withdrawStrays(s *session.Session, announced [][]byte) {
	var orders []call.JobID
	for _, b := range announced[:min(len(announced), maxFinished)] {
		if len(b) == len(call.JobID{}) && len(jm.Table.Of(call.JobID(b))) == 0 {
			orders = append(orders, call.JobID(b))
		}
	}
	if len(orders) == 0 || !jm.strays.TryAcquire(int64(len(orders))) {
		return
	}
	jm.Background.Go(func() {
		defer jm.strays.Release(int64(len(orders)))
		var begun []string
		if jm.Storage.Held() {
			begun = listBegunSteps(jm.Life, s)
		}
		for left := slices.Clone(orders); s.Err() == nil; {
			left = slices.DeleteFunc(left, func(id call.JobID) bool {
				return jm.withdrawStray(s, id, slices.Contains(begun, id.String()))
			})
			if len(left) == 0 || await.Sleep(jm.Life, time.Second) != nil {
				return
			}
		}
	})
}

// withdrawStray withdraws an order from a machine if it must not start there. It returns false if it has to look again.
// Steps that have begun are announced after a reboot. They fare like any others, and their running step finishes.
func (jm *Manager) withdrawStray(s *session.Session, id call.JobID, hasBegun bool) (done bool) {
	ctx, stop := context.WithTimeout(jm.Life, sessiontable.CallTimeout)
	defer stop()
	switch j, err := jm.Storage.DB.Job(ctx, id); {
	case errors.Is(err, store.ErrNotFound):
	case err != nil:
		return false
	case !j.Cancelled.IsZero():
		hasBegun = false
	case !jm.awaitsRecovery(id), hasBegun && !IsFromParent(nil, j):
		return true
	default:
		if order, err := call.ParseOrder(j.Order); err == nil && order.Early(time.Now().Add(withdrawAhead)) {
			return false
		}
	}
	args := session.JobArgs{Job: id.String(), Cleanup: jm.Storage.Held()}
	var told session.JobResult
	if s.Ask(ctx, session.MethodJob, args, &told) == nil && told.State == session.JobRunning {
		args.Cancel = !hasBegun
		if hasBegun {
			args.Refuse = DescribeDoubt()
		}
		if s.Ask(ctx, session.MethodJob, args, &told) == nil {
			jm.NoteWithdrawn(id, s.Peer().Name)
		}
	}
	return true
}

// NoteWithdrawn logs and lists an order that was withdrawn from a machine or sub-overlord after a restore.
func (jm *Manager) NoteWithdrawn(order call.JobID, from string) {
	if jm.withdrawn.Add(order, from) {
		jm.Log.Warn("withdrew a pending order, because its cancellation may have been lost in a restore", "job",
			order.String(),
			"machine", from)
		// the end of the hold repeats it
		jm.Background.Go(func() { _ = jm.Storage.Record(jm.Life, WithdrawnRecord(jm.Actor(), order.String(), from)) })
	}
}

// WithdrawnRecord returns the audit record of an order that was withdrawn after a restore.
func WithdrawnRecord(actor, order, from string) *auditpb.Record {
	return &auditpb.Record{Actor: actor, Action: "restore.withdrawn", Subject: order, Detail: "it waited at " + from}
}

// Withdrawn returns the orders that NoteWithdrawn has listed, oldest first.
func (jm *Manager) Withdrawn() []*apipb.WithdrawnOrder { return jm.withdrawn.List() }

// ResumeHeld starts the jobs that HoldOpen has noted.
func (jm *Manager) ResumeHeld(ctx context.Context) error {
	loaded, err := jm.load(ctx, jm.isHeld)
	jm.start(loaded)
	return err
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
func (r *Running) refuseHeld(f recheck.Refusal) (isNew bool) {
	holders := make(map[string]string)
	for _, m := range f.Machines {
		if r.Run.Pending(m) {
			holders[m] = r.Run.NextHop(m)
		}
	}
	f.Machines = slices.Sorted(maps.Keys(holders))
	return r.addStop(f, holders)
}
