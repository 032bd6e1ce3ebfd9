package jobs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

// This file stops an order for which a restored overlord has no running job. It does not know which machines have the
// order, so it asks them. The parent or the operator repeats what was not confirmed.

const maxAskingLost = 1024

// errDoubted is the reason why steps stop after a restore.
var errDoubted = call.Errorf(call.Denied, "an overlord was restored, and may have lost the cancellation of this order")

// stopLost passes a refusal to the machines that it names, or to all if it names none. Each peer has the time limit to
// answer. It returns the machines that had the order, and the named ones that have not confirmed, both sorted.
func stopLost(
	ctx context.Context, peers *sessiontable.Fleet, order call.JobID, f session.Refusal, limit time.Duration,
) (had, unreached []string, _ error) {
	named, err := target.Unfold(f.Machines)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	slices.Sort(named)

	st := &lostStop{order: order.String(), refusal: f, limit: limit, isConfirmed: make(map[string]bool)}
	var g errgroup.Group
	g.SetLimit(maxAskingLost)
	for _, s := range peers.Sessions() {
		if len(named) == 0 || nameset.Contains(named, s.Peer().Name) {
			g.Go(func() error { return st.tellMachine(ctx, s) })
		}
		if s.Peer().Role == pki.Overlord {
			g.Go(func() error { return st.tellSub(ctx, s, peers.Names()) })
		}
	}
	_ = g.Wait() // A peer that has failed has not confirmed.

	slices.Sort(st.had)
	return slices.Compact(st.had), slices.DeleteFunc(named, func(name string) bool { return st.isConfirmed[name] }), nil
}

// relayLost is stopLost for the refusals of a parent, and returns the answer to it.
func relayLost(
	ctx context.Context, peers *sessiontable.Fleet, order call.JobID, refusals []session.Refusal, limit time.Duration,
) (session.StopResult, error) {
	var known, unreached []string
	for _, f := range refusals {
		had, missed, err := stopLost(ctx, peers, order, f, limit)
		if err != nil {
			return session.StopResult{}, err
		}
		named, _ := target.Unfold(f.Machines) // stopLost has checked them.
		known, unreached = slices.Concat(known, had, named), append(unreached, missed...)
	}
	return session.StopResult{Known: target.Fold(known), Unreached: target.Fold(unreached)}, nil
}

type lostStop struct {
	order   string
	refusal session.Refusal
	limit   time.Duration

	mu          sync.Mutex
	had         []string
	isConfirmed map[string]bool
}

// noteAnswer lets a failure prevail, because clones share a name.
func (st *lostStop) noteAnswer(machine string, hadOrder, isConfirmed bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if soFar, isKnown := st.isConfirmed[machine]; soFar || !isKnown {
		st.isConfirmed[machine] = isConfirmed
	}
	if hadOrder && isConfirmed {
		st.had = append(st.had, machine)
	}
}

func (st *lostStop) tellMachine(ctx context.Context, s *session.Session) error {
	ctx, cancel := context.WithTimeout(ctx, st.limit)
	defer cancel()

	var before session.JobResult
	err := s.Ask(ctx, session.MethodJob, session.JobArgs{Job: st.order}, &before)
	if err != nil || before.State != session.JobRunning {
		st.noteAnswer(s.Peer().Name, false, err == nil)
		return err
	}

	f := st.refusal
	args := session.JobArgs{Job: st.order, Cancel: call.Code(f.Code) == call.Cancelled, Cleanup: f.Cleanup}
	if !args.Cancel || f.Detail == recheck.ErrHalted.Detail {
		args.Refuse = &session.Refusal{Code: f.Code, Detail: f.Detail}
	}
	err = s.Ask(ctx, session.MethodJob, args, nil)
	st.noteAnswer(s.Peer().Name, true, err == nil)
	return err
}

// tellSub does not let a sub-overlord answer for this overlord's own machines.
func (st *lostStop) tellSub(ctx context.Context, s *session.Session, own []string) error {
	ctx, cancel := context.WithTimeout(ctx, st.limit)
	defer cancel()

	var out session.StopResult
	args := session.StopArgs{Job: st.order, Refused: []session.Refusal{st.refusal}}
	if err := s.Ask(ctx, session.MethodStop, args, &out); err != nil {
		return err
	}

	known, errKnown := target.Unfold(out.Known)
	unreached, err := target.Unfold(out.Unreached)
	if err = cmp.Or(err, errKnown); err != nil {
		return err
	}
	slices.Sort(unreached)
	for _, machine := range known {
		if !nameset.Contains(own, machine) && !nameset.Contains(unreached, machine) {
			st.noteAnswer(machine, true, true)
		}
	}
	return nil
}
