package jobs

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/steps"
	"dominion/module"
)

// kindOf returns the kind of work that the calls of an order are while they wait.
func kindOf(o *call.Order, staged, waits bool) recheck.Kind {
	switch {
	case o.Method == stream.MethodTunnel:
		return recheck.Tunnel
	case stream.Opens(o.Method):
		return recheck.Terminal
	case staged:
		return recheck.LaterStage
	case o.Timed():
		return recheck.TimedOrder
	case o.Method == steps.Method:
		return recheck.LaterStep
	case waits:
		return recheck.WaitingCall
	}
	return recheck.QueuedCall
}

// rightsOf returns the rights that an order needs. Root on this host needs none, since it could edit the policy.
func rightsOf(calls []policy.Call, operator string, fromParent bool) []policy.Call {
	if operator == caller.Root && !fromParent {
		return nil
	}
	return calls
}

// describeWork returns the job as the judge sees it.
func (r *Running) describeWork(ctx context.Context) *recheck.Work {
	p := r.Run.Plan
	reads := p.Read || p.Steps != nil && p.Steps.Yielding == ""
	return &recheck.Work{
		Kind: kindOf(p.Order, p.Rollout != nil, p.Wait), Operator: p.Operator, Signer: r.Signer, HasSteps: p.Steps != nil,
		Rights: rightsOf(p.PolicyRequest().Calls, p.Operator, p.Part), Count: p.Order.Count, Machines: p.Machines(),
		Cancelled: r.Run.Cancelled, Peers: r.jm.findMembers(ctx, p), PeerOf: r.Run.NextHop,
		Yields: !p.DuringMaintenance && maintenance.Stops(p.Order.Method, reads), Starts: startOf(p.Order),
		Claim: roster.Bind(p.Evidence, roster.Order, p.Signed.Order, r.Signer), Signed: p.Order.IssuedAt,
		IsFromParent: p.Part,
	}
}

// startOf returns the time of a timed order, or else zero.
func startOf(o *call.Order) (start time.Time) {
	if o.Timed() {
		start = o.NotBefore
	}
	return start
}

// peersOf returns the machines and sub-overlords that may get an order from this overlord.
func peersOf(p *job.Plan) []string {
	peers := slices.Clone(p.Own())
	for _, b := range p.Reach.GetBelow() {
		peers = append(peers, b.Name)
	}
	return peers
}

// maxLookups bounds the names of one order that findMembers looks up in the store.
const maxLookups = 1000

// findMembers returns the peers of an order that are enrolled, or were revoked since it was issued. The others, which
// an old map may name, are merely unreachable.
func (jm *Manager) findMembers(ctx context.Context, p *job.Plan) []string {
	members, lookups := jm.Fleet.Names(), 0
	revokedSince := func(role pki.Role, name string) bool {
		certs, _ := jm.Storage.DB.CertsOf(ctx, string(role), name) // Without a session it gets no call anyway.
		return slices.ContainsFunc(certs, func(c enrol.Cert) bool { return c.Revoked.After(p.Order.IssuedAt) })
	}
	return slices.DeleteFunc(peersOf(p), func(name string) bool {
		if _, ok := slices.BinarySearch(members, name); ok {
			return false
		}
		lookups++
		return lookups > maxLookups || !revokedSince(pki.Minion, name) && !revokedSince(pki.Overlord, name)
	})
}

// Review asks the judge about every open job, and begins to stop what it refuses. It stores the refusals before it
// returns, because their ground may be gone by the next start.
func (jm *Manager) Review() {
	jm.reviewed.Store(jm.access.InForce())
	for _, r := range jm.listReviewed() {
		r.review()
	}
	jm.keepStops()
}

// ReviewChanges is Review if the view has changed, or a condition on the time has another outcome for a job.
func (jm *Manager) ReviewChanges(context.Context) error {
	now := jm.judge.Now()
	hasChanged := now.View != jm.reviewed.Load()
	for _, r := range jm.listReviewed() {
		hasChanged = now.HasTimeChanged(r.work) || hasChanged
	}
	if hasChanged {
		jm.Review()
	}
	return nil
}

// ReviewRequests lets an operator's request that changes rights return only when the open jobs have lost them.
func (jm *Manager) ReviewRequests(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		before := jm.access.InForce().Rights
		resp, err := next(ctx, req)
		if caller.From(ctx).Name != "" && jm.access.InForce().Rights != before {
			jm.Review()
		}
		return resp, err
	}
}

// reviewFor is Review, and returns when a sub-overlord has the refusals that this has begun to send. sub may be empty.
func (jm *Manager) reviewFor(ctx context.Context, sub string) error {
	jm.Review()
	isUnderWay := func(st *stop, peer string) bool { return peer == sub && st.telling > 0 }
	for len(jm.stops.unconfirmed(isUnderWay)) > 0 {
		if err := await.Sleep(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// refuseAgain applies the stored refusals to a resumed job, since a crash may have lost their results.
func (r *Running) refuseAgain() {
	by := make(map[stopReason][]string)
	r.jm.stops.with(r.Run.Plan.ID, func(st *stop) {
		for m, why := range st.why {
			if why.Code != call.Cancelled || why.Error == *recheck.ErrHalted {
				by[why] = append(by[why], m)
			}
		}
	})
	for why, machines := range by {
		slices.Sort(machines)
		r.refuse(recheck.Refusal{Machines: machines, Why: &why.Error, AllowsCleanup: why.cleanup})
	}
}

// review asks the judge about all machines of the job.
func (r *Running) review() {
	for _, refusal := range r.jm.judge.Now().Refusals(r.work, r.work.Machines) {
		r.refuse(refusal)
	}
}

// awaitRights delays an order for a sub-overlord while a missing record leaves the right on one of its machines open.
func (r *Running) awaitRights(ctx context.Context, s *session.Session, withdraw <-chan struct{}) error {
	if r.work.Operator != caller.Root && !r.Run.Cancelled() {
		r.jm.targets.Records.CatchUp(ctx, s, r.Run.Plan.Part)
	}

	isBehind := func(m string) bool { return r.Run.Pending(m) && r.Run.NextHop(m) == s.Peer().Name }
	pauses := retry.Backoff{First: 10 * time.Millisecond, Most: time.Second}
	for {
		isOpen := r.awaitsMachineList(s.Peer().Name, isBehind) ||
			slices.ContainsFunc(r.jm.judge.Now().ListUndecided(r.work).List(), isBehind)
		if r.Run.Cancelled() || !isOpen {
			return nil
		}
		if err := s.Err(); err != nil {
			return call.Errorf(call.NoSession, "%v", err)
		}

		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-withdraw:
			withdraw = nil
		case <-time.After(pauses.Next()):
		}
	}
}

// awaitsMachineList reports whether a right depends on a machine that the stored directory lacks, and whose
// sub-overlord has yet to list its machines. The store gets a new machine up to a second after an order can name it.
// Without its place, the policy would judge it without the labels and groups of its site.
func (r *Running) awaitsMachineList(sub string, isBehind func(string) bool) bool {
	readsSites := len(r.work.Rights) > 0 && r.jm.access.Policy().ReadsSites()
	if !readsSites || r.jm.Directory.HasListed(sub) {
		return false
	}
	known := r.jm.Directory.Last().Names
	return slices.ContainsFunc(r.work.Machines, func(m string) bool { return !known.Has(m) && isBehind(m) })
}

// whyNot returns why a machine's call may not be sent now, or nil. The caller holds r.sending.
func (r *Running) whyNot(machine string) error {
	why := r.jm.stops.reasonFor(r.Run.Plan.ID, machine)
	if why == nil {
		why = r.jm.judge.Why(r.work, machine)
	}
	if why == nil {
		return nil
	}
	return job.RefusalError{Why: why}
}

// refuse ends the calls that nobody else has, and has the other machines told. The job's remaining machines go on.
// A refusal stays, even if its ground is gone before the machine hears of it.
func (r *Running) refuse(f recheck.Refusal) (isNew bool) {
	if r.isHeldCopy {
		return r.refuseHeld(f)
	}

	r.sending.Lock() // A call must not overtake the message that stops it.
	defer r.sending.Unlock()
	cancel := f.Why.Code == call.Cancelled
	var refused []string
	holders := make(map[string]string)
	for _, m := range f.Machines {
		peer := r.Run.NextHop(m)
		switch {
		case !r.Run.Pending(m):
			continue
		case r.Run.Awaits(m) && !r.unsent.has(peer):
			holders[m] = peer
		case cancel:
			continue
		case peer != m:
			r.Run.End(m, job.Refused(f.Why)) // The order still names it, so the sub-overlord must get the refusal.
		case !r.Run.Refuse(m, f.Why):
			holders[m] = peer
		}
		refused = append(refused, m)
	}
	if len(refused) > 0 {
		f.Machines = refused
		isNew = r.addStop(f, holders)
	}
	if !f.Unreachable {
		return isNew
	}
	for m := range holders {
		detail := f.Why.Detail + " after the call may have reached it; whether the call ran is not known"
		r.Run.End(m, call.Result{Code: call.SessionLost, Detail: detail})
	}
	return isNew
}

// addStop notes a refusal, and has the peers of holders told.
func (r *Running) addStop(f recheck.Refusal, holders map[string]string) (isNew bool) {
	news := r.jm.stops.add(r.newStop(), f, holders)
	r.jm.tell(news)
	return news.isNew
}

func (r *Running) newStop() stopHead {
	p := r.Run.Plan
	return newStopHead(p.ID, p.Order, p.Timeout, r.work, p.Part)
}

// reviewClosed asks the judge about a machine that still holds the order of a closed job, and has it told.
func (jm *Manager) reviewClosed(j store.Job, machine string) {
	o, err := call.ParseOrder(j.Order)
	if err != nil {
		return
	}
	signer, _ := x509.ParseCertificate(j.OperatorCert) // Machines refuse an order with a damaged certificate.
	fromParent := IsFromParent(nil, j)
	spec, _ := j.Routes() // A damaged one overrides no maintenance.
	m, known := jm.Methods.Lookup(o.Method)
	rights := spec.Rights
	if len(rights) == 0 {
		rights = []string{o.Method}
	}
	w := &recheck.Work{
		Kind: kindOf(o, false, j.Wait), Operator: j.Operator, Signer: signer, IsFromParent: fromParent,
		Claim:  roster.Bind(spec.Evidence, roster.Order, j.Order, signer),
		Rights: rightsOf(policy.CallsOf(rights...), j.Operator, fromParent), Count: o.Count,
		Machines: []string{machine}, Cancelled: func() bool { return !j.Cancelled.IsZero() }, Starts: startOf(o),
		Yields: !spec.DuringMaintenance && maintenance.Stops(o.Method, known && m.Effect() == module.Read),
	}
	for _, refusal := range jm.judge.Now().Refusals(w, w.Machines) {
		jm.stops.add(newStopHead(j.ID, o, j.Timeout, w, fromParent), refusal, map[string]string{machine: machine})
		if jm.Table.job(j.ID) == nil {
			jm.stops.markClosed(j.ID)
		}
	}
}

// awaitUntil polls until done reports true, limit has passed or ctx ends.
func awaitUntil(ctx context.Context, limit time.Duration, done func() bool) {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()
	for !done() && await.Sleep(ctx, 5*time.Millisecond) == nil {
		continue
	}
}

// BeforeStage refuses the ephemeral machines that have shut down since a rollout began, so that it goes on.
func (r *Running) BeforeStage(machines []string) { r.refuse(r.jm.judge.RefuseStopped(machines)) }

// stopRetired stops the work that waits for retired machines.
func (jm *Manager) stopRetired(_ context.Context, c directory.Change) error {
	jm.Storage.Ephemeral.WhileLeaving(c.Names.List(), jm.Review)
	return nil
}
