// Package terminals carries terminals and tunnels between an operator and a machine, and through
// sub-overlords. The bytes are encrypted from end to end (package stream), so it only copies them.
//
// A stream belongs to an open job and follows that job's route. Policy, revocation and the audit log
// apply to the job's order, and the machine ends the stream when the job is cancelled.
package terminals

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/batch"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

const hopTime = 30 * time.Second // for the next hop to answer

// Service carries the streams of one overlord.
type Service struct {
	*core.Core
	jobs *jobs.Manager

	mu    sync.Mutex
	open  map[*jobs.Running]struct{}
	early map[*earlyRequest]struct{}
}

// New returns a Service without streams. The caller makes NoteStart the manager's OnStart.
func New(co *core.Core, jm *jobs.Manager) *Service {
	return &Service{Core: co, jobs: jm, open: make(map[*jobs.Running]struct{}), early: make(map[*earlyRequest]struct{})}
}

// route is the open job of a stream, and the way to its machine.
type route struct {
	job     *jobs.Running
	machine string
	next    *session.Session // with the machine, or with a sub-overlord

	first []byte // first has the bytes of the stream that came with the request for it.
}

// routeOf finds the job of an order that opens a stream. mayUse reports whether the job is the caller's.
func (sv *Service) routeOf(order string, mayUse func(*job.Plan) bool) (route, error) {
	id, err := call.ParseJobID(order)
	if err != nil {
		return route{}, call.Errorf(call.Invalid, "%v", err)
	}
	for _, r := range sv.jobs.Table.Of(id) {
		p := r.Run.Plan
		if !stream.Opens(p.Order.Method) || len(p.Machines()) != 1 || !mayUse(p) {
			continue
		}
		rt := route{job: r, machine: p.Machines()[0]}
		hop := r.Run.NextHop(rt.machine)
		if rt.next = sv.Fleet.Session(hop); rt.next == nil {
			return route{}, call.Errorf(call.NoSession, "%s is not connected to overlord/%s", hop, sv.Config.Name)
		}
		return rt, nil
	}
	return route{}, call.Errorf(call.Denied, "overlord/%s has no running job %s of yours that is waiting for a "+
		"stream", sv.Config.Name, id)
}

// attach takes one of the operator's slots, and opens the stream to the next hop. Call detach afterwards.
// maxWindow is the limit that the overlords above have set.
func (sv *Service) attach(ctx context.Context, rt route, maxWindow int) (*session.Duplex, error) {
	if err := sv.reserve(rt.job); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, hopTime, call.Errorf(call.NoAnswer, "%s did not accept the stream "+
		"within %s", rt.next.Peer().Name, hopTime))
	defer cancel()
	window := cmp.Or(int(sv.Config.Streams.Window), session.MaxDuplexWindow)
	args := session.AttachArgs{Job: rt.job.Run.Plan.Order.Job.String(), Window: min(window, maxWindow)}
	if len(rt.first) > 0 { // The next hop waits for the order.
		args.First, args.IsBelow = rt.first, rt.next.Peer().Name != rt.machine
		var stop func()
		ctx, stop = sv.watchRoute(ctx, rt)
		defer stop()
	}
	below, err := rt.next.Attach(ctx, args)
	if err != nil {
		sv.release(rt.job)
	}
	return below, err
}

// detach undoes attach. The machine puts the reason into the job's result.
func (sv *Service) detach(rt route, below *session.Duplex, why error) {
	sv.release(rt.job)
	below.CloseWithReason(why.Error())
}

func (sv *Service) reserve(r *jobs.Running) error {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if _, taken := sv.open[r]; taken {
		return call.Errorf(call.Conflict, "the job already has a stream")
	}
	operator, n := r.Run.Plan.Operator, 0
	for other := range sv.open {
		if other.Run.Plan.Operator == operator {
			n++
		}
	}
	if n >= sv.Config.Streams.PerOperator {
		return call.Errorf(call.Busy, "operator %q has reached the limit of %d terminals and tunnels at overlord/%s (streams: per_operator)", operator, n, sv.Config.Name)
	}
	if limit := sv.Config.Streams.PerOperator; n >= stream.Places(r.Run.Plan.Order.Method, limit) {
		return call.Errorf(call.Busy, "operator %q has %d terminals and tunnels at overlord/%s, and the rest of the "+
			"limit of %d is reserved for terminals (streams: per_operator)", operator, n, sv.Config.Name, limit)
	}
	sv.open[r] = struct{}{}
	return nil
}

func (sv *Service) release(r *jobs.Running) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	delete(sv.open, r)
}

// relay copies bytes both ways until one side ends, and then closes both. above leads to the operator.
func (sv *Service) relay(ctx context.Context, rt route, above io.ReadWriteCloser, below *session.Duplex) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	active := func() {}
	if limit := time.Duration(sv.Config.Streams.Idle); limit > 0 {
		idle := time.AfterFunc(limit, func() { end(fmt.Errorf("idle for %s (streams: idle at overlord/%s)", limit, sv.Config.Name)) })
		defer idle.Stop()
		active = func() { idle.Reset(limit) }
	}
	var wg sync.WaitGroup
	wg.Go(func() { end(copyBytes(below, above, active)) })
	wg.Go(func() { end(copyBytes(above, below, active)) })
	select { // both copies may be blocked by a slow reader
	case <-ctx.Done():
	case <-below.Done():
		end(below.Err())
	case <-rt.job.Unwatched():
		end(errOperatorGone)
	case <-sv.Stopping:
		end(fmt.Errorf("overlord/%s is stopping", sv.Config.Name))
	}
	sv.detach(rt, below, reasonOf(context.Cause(ctx)))
	above.Close()
	wg.Wait()
}

var errOperatorGone = errors.New("the operator's client has exited, or its connection was interrupted")

func reasonOf(err error) error {
	if errors.Is(err, io.EOF) {
		return errOperatorGone
	}
	if e, ok := errors.AsType[*session.StreamError](err); ok { // the parent's reason
		return errors.New(e.Reason)
	}
	return err
}

// copyBytes copies until an error, which may be io.EOF, and calls active after each read.
func copyBytes(to io.Writer, from io.Reader, active func()) error {
	buf := make([]byte, batch.Size)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			active()
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}
