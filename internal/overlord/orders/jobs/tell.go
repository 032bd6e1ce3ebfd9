package jobs

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/target"
)

// Times that machines have to confirm a stop before they are named as not reached.
const (
	confirmTime = 3 * time.Second
	belowTime   = 2 * time.Second         // A sub-overlord divides it by its depth.
	dismissTime = 1500 * time.Millisecond // A revoked machine loses its session within two seconds.
)

// RetellEvery is the interval between two calls of Retell.
const RetellEvery = 3 * time.Second

// tell sends news to the peers that have a session. The others get it when they arrive.
func (jm *Manager) tell(news ...stopNews) {
	for _, n := range news {
		for peer, machines := range n.peers {
			if s := jm.Fleet.Session(peer); s != nil {
				jm.tellSession(n.stop, s, machines)
			}
		}
	}
}

// tellSession tells one peer in the background.
//
//nolint:contextcheck,nolintlint // A stop must arrive even if the request that caused it ends.
func (jm *Manager) tellSession(st *stop, s *session.Session, machines []string) {
	jm.stops.mu.Lock()
	defer jm.stops.mu.Unlock()
	head, name := st.stopHead, s.Peer().Name
	own, isOwn := st.why[name], slices.Contains(machines, name)
	below := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return m == name })
	refusals := st.refusals(below)
	told := make(map[string]stopReason, len(machines))
	for _, m := range machines {
		told[m] = st.why[m]
	}
	st.telling++
	jm.Background.Go(func() {
		ctx, end := context.WithTimeout(jm.Life, sessiontable.CallTimeout)
		defer end()
		confirmed := jm.tellTwins(ctx, s, func(ctx context.Context, to *session.Session) (confirmed []string) {
			if isOwn && jm.stopOnMachine(ctx, to, head, own) {
				confirmed = append(confirmed, name)
			}
			if len(below) > 0 {
				confirmed = append(confirmed, jm.stopBelow(ctx, to, head, refusals, below)...)
			}
			return confirmed
		})

		jm.stops.mu.Lock()
		defer jm.stops.mu.Unlock()
		st.telling--
		hasNewerReason := func(m string) bool { return st.why[m] != told[m] }
		st.confirm(slices.DeleteFunc(confirmed, hasNewerReason))
	})
}

func isCancellation(refusals []session.Refusal) bool {
	return slices.ContainsFunc(refusals, func(f session.Refusal) bool { return call.Code(f.Code) == call.Cancelled })
}

// stopOnMachine makes a machine drop a call, and reports whether it has confirmed that.
func (jm *Manager) stopOnMachine(ctx context.Context, s *session.Session, h stopHead, reason stopReason) bool {
	args, why := session.JobArgs{Job: h.Order, Cleanup: reason.cleanup}, &reason.Error
	switch {
	case *why == *recheck.ErrHalted:
		args.Cancel, args.Refuse = true, &session.Refusal{Code: uint32(why.Code), Detail: why.Detail}
	case why.Code != call.Cancelled:
		args.Refuse = refusalOf(h.Kind, why)
	default:
		args.Cancel = true
	}
	var doc json.RawMessage
	if err := s.Ask(ctx, session.MethodJob, args, &doc); err != nil {
		jm.Log.Debug("cannot tell the machine to stop the job", "machine", s.Peer().Name, "job", h.Job, "error", err)
		return false
	}
	if r := jm.running(h); r != nil && why.Code != call.Cancelled { // The run itself follows up a cancellation.
		if a := (&question{r: r, machine: s.Peer().Name}).answer(doc, nil); a.State == job.Finished {
			r.takeStopAnswer(s.Peer().Name, a)
		}
	}
	return true
}

func refusalOf(kind recheck.Kind, why *call.Error) *session.Refusal {
	if kind.Interactive() {
		return &session.Refusal{Code: uint32(why.Code), Detail: why.Detail}
	}
	return &session.Refusal{Code: uint32(why.Code), Detail: job.Refused(why).Detail}
}

// running returns the open job of a stop, or nil.
func (jm *Manager) running(h stopHead) *Running {
	id, _ := call.ParseJobID(h.Job) // A damaged id is not found.
	return jm.Table.job(id)
}

// stopBelow passes refusals to a sub-overlord, and returns those of the machines that it vouches for.
func (jm *Manager) stopBelow(ctx context.Context, s *session.Session, h stopHead, refusals []session.Refusal, machines []string) []string {
	r, hop := jm.running(h), s.Peer().Name
	if r != nil && r.endHeld(machines) {
		return machines
	}
	calls := jm.Table.hopsOf(r, hop)
	var out session.StopResult
	if err := s.Ask(ctx, session.MethodStop, session.StopArgs{Job: h.Order, Refused: refusals},
		&out); err != nil {
		jm.Log.Debug("cannot tell the sub-overlord to stop the job", "hop", hop, "job", h.Job, "error", err)
		return nil
	}
	known, errKnown := target.Expand(out.Known)
	unreached, err := target.Expand(out.Unreached)
	if out.Known != "" && errKnown != nil || out.Unreached != "" && err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool {
		_, has := slices.BinarySearch(known, m)
		_, missed := slices.BinarySearch(unreached, m)
		return missed || !has && len(calls) > 0 // The order may still be on its way into the sub-overlord's table.
	})
}

// endHeld ends the refused calls behind a sub-overlord from which the order is still held back, and reports whether
// it is. The run itself ends those of a cancelled job.
func (r *Running) endHeld(machines []string) bool {
	if !r.isHeldBack() {
		return false
	}
	for _, m := range machines {
		if why := r.jm.stops.reasonFor(r.Run.Plan.ID, m); why != nil && why.Code != call.Cancelled {
			r.Run.End(m, job.Refused(why))
		}
	}
	return true
}

// StopForParent answers session.stop.
func (jm *Manager) StopForParent(ctx context.Context, parent string, raw []byte) (out session.StopResult, err error) {
	var in session.StopArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return out, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	order, err := call.ParseJobID(in.Job)
	if err != nil || len(in.Refused) > MaxRefusals {
		return out, call.Errorf(call.Invalid, "the stop request has an invalid job ID, or more than %d reasons",
			MaxRefusals)
	}
	var known []string
	var stopping errgroup.Group // No stage of the order may wait for the write of another.
	depth := 1
	for _, r := range append(jm.Table.Of(order), jm.listHeldOf(order)...) {
		if !r.Run.Plan.Part {
			continue
		}
		stopping.Go(func() error {
			if isCancellation(in.Refused) {
				jm.Withdraw(r, parent)
			}
			return r.TakeRefusals(ctx, refusalsPB(in.Refused))
		})
		known, depth = append(known, r.Run.Plan.Machines()...), max(depth, len(r.Run.Plan.Via))
	}
	if err := stopping.Wait(); err != nil {
		return out, err
	}

	if len(known) == 0 && isCancellation(in.Refused) {
		if known, err = jm.withdrawClosed(ctx, order, parent); err != nil {
			return out, err
		}
	}
	var unreached []string
	ofOrder := func(st *stop, _ string) bool { return st.FromParent && st.Order == order.String() }
	for _, n := range jm.awaitStops(ctx, belowTime/time.Duration(depth), ofOrder) {
		unreached = append(unreached, jm.Directory.OmitRetired(n.machines())...)
	}
	return session.StopResult{Known: target.Fold(known), Unreached: target.Fold(unreached)}, nil
}

func refusalsPB(refusals []session.Refusal) (out []*fleetpb.Refusal) {
	for _, f := range refusals {
		out = append(out, &fleetpb.Refusal{Code: f.Code, Detail: f.Detail, Machines: f.Machines, Cleanup: f.Cleanup})
	}
	return out
}

func (n stopNews) machines() []string { return slices.Concat(slices.Collect(maps.Values(n.peers))...) }

// Retell tells the machines that have not confirmed again, and saves the stops. This also finds out when a machine
// below a sub-overlord has confirmed.
func (jm *Manager) Retell(ctx context.Context) error {
	for _, n := range jm.stops.unconfirmed(func(st *stop, _ string) bool { return st.telling == 0 }) {
		if r := jm.running(jm.stops.headOf(n.stop)); r != nil {
			r.refuseUnsent(n.machines())
		}
		jm.tell(n)
	}
	jm.saveStops()
	return jm.Storage.Stops.Await(ctx)
}

// refuseUnsent ends the calls that turned out not to have reached their machines after they were refused.
func (r *Running) refuseUnsent(machines []string) {
	for _, m := range machines {
		if why := r.jm.stops.reasonFor(r.Run.Plan.ID, m); why != nil && why.Code != call.Cancelled {
			r.Run.Refuse(m, why)
		}
	}
}

func (t *stopTable) headOf(st *stop) stopHead {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return st.stopHead
}

// tellWaiting tells a machine that has announced a job, and so does not run it, if the job was refused for it.
func (jm *Manager) tellWaiting(s *session.Session, id call.JobID) {
	var found *stop
	jm.stops.with(id, func(st *stop) {
		if _, refused := st.why[s.Peer().Name]; refused {
			found = st
		}
	})
	if found != nil {
		jm.tellSession(found, s, []string{s.Peer().Name})
	}
}

// Dismiss stops the work of revoked peers while their sessions can still carry the message. It returns when
// they have confirmed, or after dismissTime.
func (jm *Manager) Dismiss(sessions []*session.Session) {
	if len(sessions) == 0 {
		return
	}
	jm.dismissing.Add(1)
	defer jm.dismissing.Add(-1)
	peers := make(map[string]pki.Role)
	for _, s := range sessions {
		peers[s.Peer().Name] = s.Peer().Role
	}
	subs := make(map[*Running][]string)
	for _, r := range jm.Table.All() {
		var own, below []string
		for _, m := range r.Run.Waiting(call.MaxMachines) {
			switch peer := r.Run.NextHop(m); {
			case peers[peer] == "" || !r.Run.Awaits(m): // A machine that replaces this one may get a planned call.
			case peer == m:
				own = append(own, m)
			default:
				below = append(below, m)
			}
		}
		r.refuse(recheck.Refusal{Machines: own, Why: recheck.ErrMachineRevoked})
		r.refuse(recheck.Refusal{Machines: below, Why: recheck.ErrOverlordRevoked})
		subs[r] = below
	}
	awaitUntil(jm.Life, dismissTime, func() bool {
		done := len(jm.stops.unconfirmed(func(st *stop, peer string) bool {
			return st.telling > 0 &&
				peers[peer] != ""
		})) == 0
		for r, below := range subs { // A sub-overlord sends results only once it has stored them.
			done = done && !slices.ContainsFunc(below, r.Run.Pending)
		}
		return done
	})
}

// checkSession returns an error if a session only stays open until Dismiss returns.
func (jm *Manager) checkSession(s *session.Session) error {
	if jm.dismissing.Load() > 0 {
		if _, revoked := jm.access.PeerRevoked(s); revoked {
			return call.Errorf(call.NoSession, "its certificate was revoked")
		}
	}
	return nil
}

// errCloned is the reason for a timed order that was copied with its machine's state directory.
var errCloned = call.Errorf(call.Denied, "two machines use this certificate, and both received the order")

// StopClones stops the timed orders of machines that share one certificate.
func (jm *Manager) StopClones(name string) {
	for _, r := range jm.Table.All() {
		if r.Run.Plan.Order.Timed() && r.Run.Awaits(name) {
			r.refuse(recheck.Refusal{Machines: []string{name}, Why: errCloned})
		}
	}
}

// stopRepeat stops a timed order on a machine whose name has answered it already. The machine is a copy, or was
// put back from one. A machine that only holds the result is not affected.
func (jm *Manager) stopRepeat(s *session.Session, order []byte) {
	o, err := call.ParseOrder(order)
	if err != nil || !o.Timed() || time.Now().After(o.Expiry.Add(call.Tolerance)) {
		return
	}
	ctx, end := context.WithTimeout(jm.Life, sessiontable.CallTimeout)
	defer end()
	head := stopHead{Order: o.Job.String(), Kind: recheck.TimedOrder}
	jm.stopOnMachine(ctx, s, head, stopReason{Error: *errCloned})
}
