package uplink

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/target"
)

// withdrawnTime is how long the reading of an order continues after the parent withdraws it.
const withdrawnTime = 2 * time.Second

// delegated starts or continues an order from the parent, and sends the parent its results.
func (l *Link) delegated(ctx context.Context, d agent.Delegation) *fleetpb.Result {
	var events []byte
	err := l.Jobs.CheckTakesOrders()
	if err == nil {
		events, err = l.serveDelegation(ctx, d)
	}
	if err != nil && (l.Life.Err() != nil || ctx.Err() != nil && !withdrawn(ctx)) { // the error is not about the order
		err = jobs.ErrStopping
	}
	if closed, ok := errors.AsType[*session.StreamError](err); ok {
		err = call.Errorf(call.Unavailable, "the parent overlord did not accept the response: %s", closed.Reason)
	}
	r := &fleetpb.Result{Code: uint32(call.CodeOf(err)), Output: events}
	if err != nil {
		e, internal := apierr.ToPeer(err)
		r.Detail = e.Message()
		if internal && ctx.Err() == nil {
			l.Log.Error("delegated order failed", "parent", d.Parent, "error", err)
		}
	}
	return r
}

// serveDelegation runs the order, and returns the results that were not sent as a stream.
func (l *Link) serveDelegation(ctx context.Context, d agent.Delegation) (events []byte, err error) {
	// A withdrawal must interrupt neither the lookup of the job to withdraw nor the answer.
	answering, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() {
		if !withdrawn(ctx) {
			end()
		}
	})()
	go func() { // ends with the session, the overlord, or the answer
		select {
		case <-l.Life.Done():
			end()
		case <-d.Session.Done():
			end()
		case <-answering.Done():
		}
	}()
	// An order that is withdrawn while it is read may have begun here earlier, so the reading continues.
	// It gets only withdrawnTime, because the parent does not wait long.
	reading, stop := context.WithCancelCause(answering)
	defer stop(nil)
	defer context.AfterFunc(ctx, func() {
		if withdrawn(ctx) {
			time.AfterFunc(withdrawnTime, func() { stop(jobs.ErrNotBegun) })
		}
	})()
	req, p, err := l.readOrder(reading, d)
	if err != nil {
		return nil, err
	}
	l.Files.KeepHint(reading, p, req.Files)
	d.Args, req.Files = nil, nil // free the memory: the job may run for long
	isBarred := !req.Cancel && l.Parent.Agent.IsBarred(p.Order.Job)
	req.Cancel = req.Cancel || isBarred
	r, stored, live, err := l.takeDelegated(answering, d.Parent, p, req.Cancel || withdrawn(ctx))
	l.Jobs.NoteFromParent(p.Order.Job)
	if isBarred && errors.Is(err, jobs.ErrNotBegun) { // The parent does not believe a cancellation that it has not sent.
		return nil, call.Errorf(call.Denied, "%s", call.DetailOf(err))
	}
	if err != nil {
		return nil, err
	}
	if r != nil {
		_ = r.TakeRefusals(answering, req.Refused) // They are in force, and their record is tried again.
		if req.Cancel {
			l.Jobs.Withdraw(r, d.Parent)
		} else {
			defer context.AfterFunc(ctx, func() {
				if withdrawn(ctx) {
					l.Jobs.Withdraw(r, d.Parent)
				}
			})()
		}
	}
	return l.answerParent(answering, d, r, stored, live, int(min(req.Seen, store.MaxGroups)))
}

// withdrawn reports whether ctx ended because the parent withdrew the order.
func withdrawn(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), agent.ErrWithdrawn)
}

// planDelegated checks an order like Manager.plan in package jobs, without the checks that only the
// operator's own overlord can make.
func (l *Link) planDelegated(ctx context.Context, parent string, req *fleetpb.Delegate) (*job.Plan, error) {
	if problem := l.Storage.AuditProblem(); problem != "" {
		return nil, call.Errorf(call.AuditRefused, "the audit log of overlord/%s is damaged, so it accepts no "+
			"orders: %s", l.Config.Name, problem)
	}
	if err := l.checkWay(parent, req); err != nil {
		return nil, err
	}
	// Check the signature first: building the tree of names is too costly for a forged order.
	spec := job.SpecFromParent(req)
	order, err := call.ParseOrder(req.Order)
	if err != nil {
		return nil, call.Errorf(call.BadOrder, "%v", err)
	}
	above := caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: parent}}
	who, err := l.Access.VerifyParentsOrder(spec.Signed)
	if err != nil {
		l.Access.AuditDenied(ctx, above, session.MethodDelegate, order.Job.String(), err.Error())
		return nil, err
	}
	whom, scope, err := l.Routes.ScopeBelow(req, order.Count)
	if err != nil {
		return nil, err
	}
	return l.Methods.NewPlan(job.Request{Spec: spec, Whom: whom, Scope: scope, Refused: req.Refused, Operator: who.Name})
}

// checkPolicy refuses a new order unless the policy allows it on all its machines. Once the job has begun, the judge
// decides for each machine, and the parent gets the results even if it has to ask again.
func (l *Link) checkPolicy(ctx context.Context, parent string, p *job.Plan) error {
	signer, _ := l.Trust.VerifyRaw([][]byte{p.Signed.Cert}, time.Time{}) // The order was just verified.
	r := p.PolicyRequest()
	r.Who = policy.SubjectOf(p.Operator, signer.Leaf)
	if err := l.Records.TakeBackIfLost(ctx); err != nil { // A rebuilt site may have had a policy.
		return err
	}
	own := l.Access.OwnPolicy()
	if own.ReadsSites() {
		l.Records.AwaitCopy(ctx, p.Machines())
	}
	d := own.Check(r, jobs.NotRefused(p))
	if len(d.Denied) == 0 {
		return nil
	}
	err := call.Errorf(call.Denied, "the policy of overlord/%s does not let operator/%s call %s on %s%s",
		l.Config.Name, p.Operator, d.Method, truncate.Bytes(target.Fold(d.Denied), 300),
		own.Reason(r.Who, d))
	above := caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: parent}}
	l.Access.AuditDenied(ctx, above, session.MethodDelegate, p.Order.Job.String(), err.Detail)
	return err
}

// takeDelegated returns the order's job, running or closed, and starts one if there is none. Only the call
// that starts the job gets its channel of live output.
func (l *Link) takeDelegated(ctx context.Context, parent string, p *job.Plan, cancelled bool) (*jobs.Running, store.Job, <-chan *apipb.Output, error) {
	folded := p.FoldedMachines()
	for p.ID = p.Order.Job; ; {
		r, j, err := l.Jobs.Find(ctx, p.ID.String())
		switch {
		case err == nil && !jobs.IsFromParent(r, j):
			return nil, j, nil, call.Errorf(call.Conflict, "the order was sent directly to overlord/%s, so "+
				"overlord/%s cannot delegate it", l.Config.Name, parent)
		case r != nil && slices.Equal(r.Run.Plan.Machines(), p.Machines()), r == nil && err == nil && j.Names == folded:
			return r, j, nil, nil
		case err == nil: // the order also came by another route, for other machines
			if p.ID != p.Order.Job {
				return nil, j, nil, call.Errorf(call.Internal, "two jobs of overlord/%s have the id %s", l.Config.Name, p.ID)
			}
			p.ID = otherID(p.Order.Job, folded)
			continue
		case call.CodeOf(err) != call.NotFound:
			return nil, j, nil, err
		case jobs.CheckExpiry(p.Order) != nil:
			return nil, j, nil, cmp.Or(l.Jobs.CheckNotLost(ctx, p.Order.Job), jobs.CheckExpiry(p.Order))
		case cancelled:
			return nil, j, nil, cmp.Or[error](l.Jobs.CheckNotLost(ctx, p.Order.Job), jobs.ErrNotBegun)
		}
		if err := l.checkPolicy(ctx, parent, p); err != nil {
			return nil, j, nil, err
		}
		var live chan *apipb.Output
		if p.Stream {
			live = make(chan *apipb.Output)
		}
		signer := pki.Identity{Role: pki.Operator, Name: p.Operator}.String()
		r, err = l.Jobs.Start(ctx, p, live, &auditpb.Record{
			Actor: "overlord/" + parent, Action: "delegation", Subject: p.ID.String(),
			Detail: truncate.Bytes(auditindex.DescribeSigner(signer), 300),
			Order: &auditpb.Order{
				Order: p.Signed.Order, Signature: p.Signed.Signature, OperatorCert: p.Signed.Cert, Names: p.Folded(), Reach: folded,
			},
		})
		if call.CodeOf(err) == call.Repeated { // the order arrived twice at once
			continue
		}
		if err == nil && live == nil {
			r.WatcherLeft()
		}
		return r, store.Job{}, live, err
	}
}

// otherID derives a job id for an order whose own id is taken, because it came by several routes. The same
// machines always give the same id.
func otherID(order call.JobID, machines string) call.JobID {
	sum := sha256.Sum256(append(append([]byte("dominion-delegation-v1"), order[:]...), machines...))
	id := order
	copy(id[9:], sum[:]) // keep the time, version and variant
	return id
}

// answerParent sends a job's results to the parent until the job is closed. If they are few and arrive
// without a wait, it returns them for the answer instead.
func (l *Link) answerParent(ctx context.Context, d agent.Delegation, r *jobs.Running, j store.Job, live <-chan *apipb.Output, seen int) ([]byte, error) {
	up := &resultSender{
		open: func() (*session.Stream, error) { return d.Session.Open(ctx, d.ID, jobs.StreamEvents) },
		ack:  func(a *fleetpb.Ack) error { return d.Session.Ack(d.ID, a) },
	}
	var err error
	if r == nil {
		err = l.Jobs.SendStored(ctx, j.ID, seen, store.MaxGroups, up)
	} else {
		go up.relayAck(ctx, r.Run.AnyEnding(), fleetpb.Ack_ENDING)
		go up.relayAck(ctx, r.Run.AnyWaited(), fleetpb.Ack_WAITED)
		flowing := make(chan struct{})
		if live != nil {
			go func() { // ends with the job, or when the parent stops listening
				defer close(flowing)
				l.sendOutput(ctx, d, r, live)
			}()
		} else {
			close(flowing)
		}
		if err = jobs.Stream(ctx, r, jobs.StreamOptions{Seen: seen, Idle: up.flush}, up); err == nil {
			select {
			case <-flowing:
			case <-ctx.Done():
				err = context.Cause(ctx)
			}
		}
	}
	switch {
	case up.st == nil && err == nil:
		return up.held, nil
	case up.st == nil:
		return nil, err
	case err != nil:
		up.st.CloseWithReason("the output will resume later")
		return nil, err
	}
	return nil, up.st.Close()
}

// sendOutput forwards live output to the parent until it ends.
func (l *Link) sendOutput(ctx context.Context, d agent.Delegation, r *jobs.Running, live <-chan *apipb.Output) {
	defer r.WatcherLeft()
	st, err := d.Session.Open(ctx, d.ID, jobs.StreamOutput)
	if err != nil {
		return
	}
	var quiet <-chan struct{}
	for closed := r.Run.Closed(); ; {
		select {
		case out := <-live:
			if err := jobs.WriteEvent(st, &apipb.CallEvent{Event: &apipb.CallEvent_Output{Output: out}}); err != nil {
				st.CloseWithReason("not sent")
				return
			}
		case <-closed:
			closed, quiet = nil, r.OutputDone()
		case <-quiet:
			_ = st.Close() // fails only if the session has ended
			return
		case <-ctx.Done():
			st.CloseWithReason("the output will resume later")
			return
		}
	}
}

// maxInlineEvents bounds the bytes of results that go inline with the answer.
const maxInlineEvents = 128 << 10

// resultSender sends results and waits to the parent, and drops other events. It buffers the results until the job
// goes idle or they exceed maxInlineEvents.
type resultSender struct {
	open func() (*session.Stream, error)
	st   *session.Stream // nil: not opened yet
	held []byte

	ack   func(*fleetpb.Ack) error
	notes *apipb.JobNotes // notes is what the parent was told last.
}

// relayAck sends the parent an ACK once heard is closed, unless the answer ends first.
func (u *resultSender) relayAck(ctx context.Context, heard <-chan struct{}, state fleetpb.Ack_State) {
	select {
	case <-heard:
		_ = u.ack(&fleetpb.Ack{State: state}) // It fails only if the session has ended.
	case <-ctx.Done():
	}
}

// Send buffers or sends an event of jobs.Stream.
func (u *resultSender) Send(ev *apipb.CallEvent) error {
	if p := ev.GetProgress(); p != nil && !proto.Equal(p.Notes, u.notes) {
		u.notes = p.Notes
		// The parent would count an event against the order's machines, so the notes travel as an ACK.
		ack := &fleetpb.Ack{State: fleetpb.Ack_WAITS, Waits: p.Notes.GetWaits(), Offline: p.Notes.GetOffline()}
		_ = u.ack(ack) // The results must not depend on a note.
	}
	if ev.GetResults() == nil {
		return nil
	}
	if u.st != nil {
		return jobs.WriteEvent(u.st, ev)
	}
	var err error
	if u.held, err = jobs.AppendEvent(u.held, ev); err == nil && len(u.held) > maxInlineEvents {
		err = u.flush()
	}
	return err
}

// flush opens the stream and sends the buffer. Later events are sent directly.
func (u *resultSender) flush() error {
	if u.st != nil || len(u.held) == 0 {
		return nil
	}
	st, err := u.open()
	if err != nil {
		return err
	}
	u.st = st
	_, err = st.Write(u.held)
	u.held = nil
	return err
}
