package tree

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/job"
	"dominion/internal/minion"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/jobs"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// withdrawnTime is how long an order is still read that is withdrawn meanwhile.
const withdrawnTime = 2 * time.Second

// delegated carries out an order that the parent passes on, or goes on with it,
// and tells the parent what comes of it.
func (l *Link) delegated(ctx context.Context, d minion.Delegation) *fleetpb.Result {
	events, err := l.serveDelegation(ctx, d)
	if err != nil && (l.Life.Err() != nil || ctx.Err() != nil && !withdrawn(ctx)) { // which says nothing of the order
		err = jobs.ErrStopping
	}
	if closed, ok := errors.AsType[*session.StreamError](err); ok {
		err = call.Errorf(call.Unavailable, "the answer was not taken: %s", closed.Reason)
	}
	r := &fleetpb.Result{Code: uint32(call.CodeOf(err)), Output: events}
	if err != nil {
		e, internal := apierr.ToPeer(err)
		r.Detail = e.Message()
		if _, unwanted := errors.AsType[*session.StreamError](err); unwanted { // it knows all
			l.Log.Debug("answer to the parent ended", "parent", d.Parent, "error", err)
		} else if internal && ctx.Err() == nil {
			l.Log.Error("delegated order failed", "parent", d.Parent, "error", err)
		}
	}
	return r
}

// serveDelegation gives the results that the parent was not sent as a stream.
func (l *Link) serveDelegation(ctx context.Context, d minion.Delegation) (events []byte, err error) {
	// A withdrawal ends neither the answer nor, before that, the search for the job
	// that is to be withdrawn.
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
	// What is withdrawn while it is read may be an order that has begun here before,
	// so the reading goes on; but the parent does not wait for long.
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
	d.Args = nil // it may take long
	r, stored, live, err := l.takeDelegated(answering, d.Parent, p, req.Cancel || withdrawn(ctx))
	if err != nil {
		return nil, err
	}
	if r != nil {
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

// withdrawn reports whether the parent has withdrawn an order since it passed it on.
func withdrawn(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), minion.ErrWithdrawn)
}

// planDelegated checks an order as plan does, but for what only the overlord can
// that the operator spoke to.
func (l *Link) planDelegated(ctx context.Context, parent string, req *fleetpb.Delegate) (*job.Plan, error) {
	if problem := l.Storage.AuditProblem(); problem != "" {
		return nil, call.Errorf(call.AuditRefused, "the audit log of overlord/%s is damaged, so no order is taken: %s", l.Config.Name, problem)
	}
	if err := l.checkWay(parent, req); err != nil {
		return nil, err
	}
	// The signature first: what nobody signed is not worth a tree of names.
	signed := call.Signed{Order: req.Order, Signature: req.Signature, Cert: req.OperatorCert}
	order, err := call.ParseOrder(req.Order)
	if err != nil {
		return nil, call.Errorf(call.BadOrder, "%v", err)
	}
	above := caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: parent}}
	who, err := l.Access.VerifyOrder(signed)
	if err != nil {
		l.Access.AuditDenied(ctx, above, session.MethodDelegate, order.Job.String(), err.Error())
		return nil, err
	}
	whom, scope, err := l.Routes.ScopeBelow(req, order.Count)
	if err != nil {
		return nil, err
	}
	p, err := job.NewPlan(job.Request{
		Signed: signed, Salt: req.Salt, Args: req.Args, Whom: whom, Scope: scope, Timeout: millis(req.TimeoutMs), Nominal: millis(req.NominalMs), Stream: req.Stream,
		Wait: req.Wait, Target: truncate.Bytes(req.Target, 64<<10),
		Comment: truncate.Line(req.Comment, call.MaxComment),
	})
	if err != nil {
		return nil, err
	}
	p.Operator = who.Name
	if m, ok := l.Methods.Lookup(p.Order.Method); ok {
		m.Describe(p)
	}
	if denied := l.Access.Policy().AllowAll(who.Name, p.Order.Method, p.Machines()); len(denied) > 0 {
		why := "the policy of overlord/" + l.Config.Name + " does not let " + who.String() + " call " + p.Order.Method + " on " + truncate.Bytes(target.Fold(denied), 300)
		l.Access.AuditDenied(ctx, above, session.MethodDelegate, p.Order.Job.String(), why)
		return nil, call.Errorf(call.Denied, "%s", why)
	}
	return p, nil
}

func millis(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(call.MaxLife/time.Millisecond))) * time.Millisecond
}

// takeDelegated returns the job that an order belongs to here, running or closed,
// and begins one when there is none. live, for who began it, is its live output.
func (l *Link) takeDelegated(ctx context.Context, parent string, p *job.Plan, cancelled bool) (*jobs.Running, store.Job, <-chan *apipb.Output, error) {
	folded := p.FoldedMachines()
	for p.ID = p.Order.Job; ; {
		r, j, err := l.Jobs.Find(ctx, p.ID.String())
		switch {
		case err == nil && !jobs.PassedOn(r, j):
			return nil, j, nil, call.Errorf(call.Conflict, "the order was given to overlord/%s itself, and is no affair of overlord/%s", l.Config.Name, parent)
		case r != nil && slices.Equal(r.Run.Plan.Machines(), p.Machines()), r == nil && err == nil && j.Names == folded:
			return r, j, nil, nil
		case err == nil: // the order came another way, too, for other machines
			if p.ID != p.Order.Job {
				return nil, j, nil, call.Errorf(call.Internal, "two jobs of overlord/%s have the id %s", l.Config.Name, p.ID)
			}
			p.ID = otherID(p.Order.Job, folded)
			continue
		case call.CodeOf(err) != call.NotFound:
			return nil, j, nil, err
		case jobs.Expired(p.Order) != nil:
			return nil, j, nil, jobs.Expired(p.Order)
		case cancelled:
			return nil, j, nil, jobs.ErrNotBegun
		}
		var live chan *apipb.Output
		if p.Stream {
			live = make(chan *apipb.Output)
		}
		r, err = l.Jobs.Start(ctx, p, live, &auditpb.Record{
			Actor: "overlord/" + parent, Action: "delegation", Subject: p.ID.String(), Detail: truncate.Bytes("by "+pki.Identity{Role: pki.Operator, Name: p.Operator}.String(), 300),
			Order: &auditpb.Order{
				Order: p.Signed.Order, Signature: p.Signed.Signature, OperatorCert: p.Signed.Cert, Names: p.Folded(), Reach: folded,
			},
		})
		if call.CodeOf(err) == call.Repeated { // it came twice at once
			continue
		}
		if err == nil && live == nil {
			r.WatcherLeft()
		}
		return r, store.Job{}, live, err
	}
}

// otherID returns a job's name here when the order's own is taken, because the order
// came by several ways: always the same for the same machines.
func otherID(order call.JobID, machines string) call.JobID {
	sum := sha256.Sum256(append(append([]byte("dominion-delegation-v1"), order[:]...), machines...))
	id := order
	copy(id[9:], sum[:]) // behind the time, the version and the variant
	return id
}

// answerParent sends the parent what comes of a job until it is closed, and gives the
// results that go with the answer because they are few and nobody had to wait.
func (l *Link) answerParent(ctx context.Context, d minion.Delegation, r *jobs.Running, j store.Job, live <-chan *apipb.Output, seen int) ([]byte, error) {
	up := &upward{open: func() (*session.Stream, error) { return d.Session.Open(ctx, d.ID, jobs.StreamEvents) }}
	var err error
	if r == nil {
		err = l.Jobs.SendStored(ctx, j.ID, seen, store.MaxGroups, up)
	} else {
		go func() { // ends with the answer
			select {
			case <-r.Run.AnyEnding():
				_ = d.Session.Ack(d.ID, &fleetpb.Ack{State: fleetpb.Ack_ENDING}) // an error: the session is over
			case <-ctx.Done():
			}
		}()
		flowing := make(chan struct{})
		if live != nil {
			go func() { // ends with the job, or when the parent does not listen any more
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
		up.st.CloseWithReason("it goes on later")
		return nil, err
	}
	return nil, up.st.Close()
}

// sendOutput passes live output up until there will be no more.
func (l *Link) sendOutput(ctx context.Context, d minion.Delegation, r *jobs.Running, live <-chan *apipb.Output) {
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
			_ = st.Close() // an error: the session is over
			return
		case <-ctx.Done():
			st.CloseWithReason("it goes on later")
			return
		}
	}
}

// maxInlineEvents is how many bytes of results go with the answer itself at most.
const maxInlineEvents = 128 << 10

// upward sends events to a parent: those that tell of results. They are held until
// somebody would have to wait for them, or they are too many to go with the answer.
type upward struct {
	open func() (*session.Stream, error)
	st   *session.Stream // nil: not opened yet
	held []byte
}

// Send implements events.
func (u *upward) Send(ev *apipb.CallEvent) error {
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

// flush sends what is held; from then on nothing is.
func (u *upward) flush() error {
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
