package terminals

import (
	"context"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

const (
	orderTime = 10 * time.Second // orderTime is how long a request for a stream may wait for its order.
	// routeEvery is the interval at which a request that waits at the next hop checks that its order still goes there.
	routeEvery = 250 * time.Millisecond
)

// fromAbove owns the requests of the parent. No operator has this name.
const fromAbove = ""

// An earlyRequest is a request for a stream that has overtaken its order.
type earlyRequest struct {
	owner   string
	order   call.JobID
	started chan struct{} // started is closed when a job of the order is open.
}

// awaitRoute is routeOf for a request that may have the first bytes of its stream. If so, it waits for the job. owner
// is the operator, or fromAbove.
func (sv *Service) awaitRoute(
	ctx context.Context, owner, order string, first []byte, mayUse func(*job.Plan) bool,
) (route, error) {
	id, err := call.ParseJobID(order)
	if err != nil || len(first) == 0 {
		return sv.routeOf(order, mayUse)
	}

	request := &earlyRequest{owner: owner, order: id, started: make(chan struct{})}
	mayWait := sv.addEarly(request)
	defer sv.removeEarly(request)
	rt, err := sv.routeOf(order, mayUse)
	if mayWait && call.CodeOf(err) == call.Denied {
		select {
		case <-request.started:
			rt, err = sv.routeOf(order, mayUse)
		case <-time.After(orderTime):
		case <-ctx.Done():
		case <-sv.Stopping:
		}
	}
	if err != nil {
		return route{}, err
	}

	rt.first = first
	return rt, nil
}

// addEarly reports whether the request may wait. An owner has as many places for that as an operator for streams.
func (sv *Service) addEarly(request *earlyRequest) bool {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	taken := 0
	for other := range sv.early {
		if other.owner == request.owner {
			taken++
		}
	}
	if taken >= sv.Config.Streams.PerOperator {
		return false
	}
	sv.early[request] = struct{}{}
	return true
}

func (sv *Service) removeEarly(request *earlyRequest) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	delete(sv.early, request)
}

// NoteStart wakes the requests that wait for a job of an order.
func (sv *Service) NoteStart(order call.JobID) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	for request := range sv.early {
		if request.order == order {
			close(request.started)
			delete(sv.early, request)
		}
	}
}

// watchRoute returns a context that also ends when the order can no longer reach its machine by rt. The next hop would
// wait for such an order in vain, and the job's only stream would be taken meanwhile. The caller must call stop.
func (sv *Service) watchRoute(ctx context.Context, rt route) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { cancel(sv.awaitDetour(ctx, rt)) })
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// awaitDetour returns nil when ctx ends.
func (sv *Service) awaitDetour(ctx context.Context, rt route) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-rt.job.Run.Closed():
			return call.Errorf(call.Denied, "the job finished before its stream was opened")
		case <-time.After(routeEvery):
		}
		if sv.Fleet.Session(rt.job.Run.NextHop(rt.machine)) != rt.next {
			return call.Errorf(call.NoSession, "the route to %s has changed", rt.machine)
		}
	}
}
