package agent

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/internal/work/backlog"
)

// A workerPool runs a bounded number of calls at a time, and queues those that wait for a worker or for late work. It
// has one goroutine for each active call and none when idle. An active call that waits for a lock occupies no worker.
type workerPool struct {
	running int // limit of running calls
	queued  int // limit of waiting calls
	do      func(ctx context.Context, w *Work)
	resolve backlog.Resolver
	turns   turn.Table // turns has the running calls.

	mu      sync.Mutex
	active  map[*Work]struct{}
	blocked map[*Work]struct{} // blocked has the active calls that wait for a lock, a list or running work.
	waiting []*Work
	stopped error // set when no more calls are taken
	done    chan struct{}

	arrivals uint64
	notices  map[string]*backlog.Notice // notices has the late work that is still to come, by its source.
	newest   backlog.Place              // newest is the started order with the latest due time.
	returned time.Time                  // returned is when the agent started, or last heard of late orders.
	lastLate time.Time                  // lastLate is when late work last finished, or was withdrawn.
	look     *time.Timer                // look is nil unless a call waits for its turn.
}

// add runs w now or queues it. The error is a *call.Error with Busy, or the reason given to stop.
func (c *workerPool) add(ctx context.Context, w *Work) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.roomLocked(w.verdict.operator); err != nil {
		return err
	}

	errFull := c.checkQueueLocked(w.verdict.operator)
	w.start = func() { c.startLocked(ctx, w) }
	w.lookUp = func(older []*backlog.Place) { c.findRelationsLocked(ctx, w, older) }
	c.placeLocked(w)
	c.waiting = append(c.waiting, w)
	c.dispatchLocked()
	if errFull != nil && c.dequeueLocked(w) { // A worker is free, but the call has to wait for its turn.
		return errFull
	}
	return nil
}

// resume runs a call at once that had its place before a restart.
func (c *workerPool) resume(ctx context.Context, w *Work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startLocked(ctx, w)
}

// room returns the error that add would return for another call of an operator.
func (c *workerPool) room(operator string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.roomLocked(operator)
}

func (c *workerPool) roomLocked(operator string) error {
	if c.stopped != nil || c.mayStart(operator) {
		return c.stopped
	}
	return c.checkQueueLocked(operator)
}

func (c *workerPool) checkQueueLocked(operator string) error {
	if !hasPlace(slices.Values(c.waiting), len(c.waiting), c.queued, operator) {
		return call.Errorf(call.Busy, "this machine has too many calls: %d running and %d queued",
			len(c.active), len(c.waiting))
	}
	return nil
}

func (c *workerPool) mayStart(operator string) bool {
	hasWorker := hasPlace(c.listWorking, len(c.active)-len(c.blocked), c.running, operator)
	return hasWorker && hasPlace(maps.Keys(c.active), len(c.active), c.running+c.queued, operator)
}

// listWorking yields the calls that occupy a worker.
func (c *workerPool) listWorking(yield func(*Work) bool) {
	for w := range c.active {
		if _, isBlocked := c.blocked[w]; !isBlocked && !yield(w) {
			return
		}
	}
}

// noteWait is turn.Call.OnWait. A call whose wait is over goes on even if no worker is free, since it has its lock.
func (c *workerPool) noteWait(w *Work, waitsFor string) {
	w.setWaitsFor(waitsFor)

	c.mu.Lock()
	defer c.mu.Unlock()
	_, wasBlocked := c.blocked[w]
	if waitsFor == "" {
		delete(c.blocked, w)
	} else if !wasBlocked {
		c.blocked[w] = struct{}{}
		c.dispatchLocked()
	}
}

// hasPlace reports whether an operator may take one of most slots, of which n are taken. Each operator
// must leave an eighth of them to the others.
func hasPlace(taken iter.Seq[*Work], n, most int, operator string) bool {
	share := shareOf(most)
	if n < share || n >= most {
		return n < most
	}
	for w := range taken {
		if w.verdict.operator == operator {
			share--
		}
	}
	return share > 0
}

// shareOf returns how many of most slots one operator may take.
func shareOf(most int) int { return most - most/8 }

func (c *workerPool) startLocked(ctx context.Context, w *Work) {
	if c.active == nil {
		c.active = make(map[*Work]struct{})
		c.blocked = make(map[*Work]struct{})
	}
	// A call outlives the session that brought it.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	c.active[w], w.cancel, w.place.IsRunning = struct{}{}, cancel, true
	w.place.Front = cmp.Or(w.place.Front, time.Now())
	if w.place.IsQueued && w.mayWaitUntilExpiry() {
		w.turn.LateSince = cmp.Or(w.waitsSince, time.Now())
	}
	ctx = c.turns.Enter(ctx, &w.turn)
	go func() {
		c.do(ctx, w)
		cancel(nil)
		w.turn.Leave()
		c.release(w)
	}()
}

// release gives the worker and the turn of a call that has ended to the waiting ones.
func (c *workerPool) release(ended *Work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.active, ended)
	c.leaveQueueLocked(ended)
	c.dispatchLocked()
	if len(c.active) > 0 {
		return
	}

	c.active = nil
	c.blocked = nil
	if c.done != nil {
		close(c.done)
		c.done = nil
	}
}

// dequeueLocked removes a call from the queue, and reports whether it was there.
func (c *workerPool) dequeueLocked(w *Work) bool {
	at := slices.Index(c.waiting, w)
	if at < 0 {
		return false
	}
	if c.waiting = slices.Delete(c.waiting, at, at+1); len(c.waiting) == 0 {
		c.waiting = nil
	}
	c.leaveQueueLocked(w)
	return true
}

// leaveQueueLocked notes that a call has stopped waiting or running.
func (c *workerPool) leaveQueueLocked(w *Work) {
	if w.stopLookup != nil {
		w.stopLookup()
	}
	w.place.Relations = nil // It would keep finished calls in memory.
	if w.place.Role >= backlog.Late {
		c.lastLate = time.Now()
	}
}

// markStarted notes that the method of w is about to begin.
func (c *workerPool) markStarted(w *Work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.started = true
}

// all returns the waiting calls and the running ones.
func (c *workerPool) all() (queued, active []*Work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.waiting), slices.Collect(maps.Keys(c.active))
}

// withdraw removes w from the queue, or else cancels it. Once its method has begun, the cause is ifStarted, and nil
// lets it go on. It reports whether w was still in the queue, and so never runs.
func (c *workerPool) withdraw(w *Work, cause, ifStarted error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dequeueLocked(w) {
		c.dispatchLocked()
		return true
	}
	if w.started {
		cause = ifStarted
	}
	if _, ok := c.active[w]; ok && cause != nil {
		w.cancel(cause)
	}
	return false
}

// find returns the waiting or running call of a job, or nil.
func (c *workerPool) find(job call.JobID) *Work {
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.active {
		if w.verdict.order.Job == job {
			return w
		}
	}
	for _, w := range c.waiting {
		if w.verdict.order.Job == job {
			return w
		}
	}
	return nil
}

// stop makes add refuse calls with reason. It removes and returns the calls that wait for their turn, so that the next
// process runs them in their order. Running calls continue, and so do those that only wait for a worker.
func (c *workerPool) stop(reason error) (postponed []*Work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = reason
	for _, w := range slices.Clone(c.waiting) {
		if w.place.IsQueued || w.waitedFor != "" || w.stopLookup != nil {
			c.dequeueLocked(w)
			postponed = append(postponed, w)
		}
	}
	return postponed
}

// wait returns when no call is running or waiting, or when ctx ends. Only one goroutine may call it, after
// stop.
func (c *workerPool) wait(ctx context.Context) error {
	c.mu.Lock()
	if len(c.active) == 0 {
		c.mu.Unlock()
		return nil
	}
	done := make(chan struct{})
	c.done = done
	c.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// cancelAll cancels the running calls with cause, and removes and returns the waiting ones.
func (c *workerPool) cancelAll(cause error) []*Work {
	c.mu.Lock()
	defer c.mu.Unlock()
	never := c.waiting
	c.waiting = nil
	for w := range c.active {
		w.cancel(cause)
	}
	return never
}
