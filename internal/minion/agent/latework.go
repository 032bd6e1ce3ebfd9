package agent

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/backlog"
)

// The sources of notices, beside the names of overlords.
const (
	sourceStart = "(start)" // After a start, an overlord gets the time to cancel the orders that are overdue.
	sourceSlots = "(slots)"
	sourceStall = "(stall)"
)

// turnLook is the pause between two looks at the calls that wait for their turn, since time alone may free them.
const turnLook = 250 * time.Millisecond

// setDue gives a place to an order that waits for machines or has a time. acceptedUs is the overlord's hint, or zero.
func (w *Work) setDue(acceptedUs int64) {
	o, p := w.verdict.order, &w.place
	p.Accepted, p.Signed = time.UnixMicro(acceptedUs), o.NotBefore
	if p.Due = p.Accepted; o.Timed() {
		p.Due = o.NotBefore
	}
}

// markIfLate covers the delays of which no notice tells: a stalled connection, a paused machine, a clock that was set.
func (w *Work) markIfLate(delay time.Duration) {
	if delay > backlog.LateAfter {
		w.place.Role = backlog.Late
	}
}

// expectBacklog takes an overlord's list of the orders that have waited for this machine.
func (l *Link) expectBacklog(m *fleetpb.Ack) {
	a := l.agent
	unseen := slices.DeleteFunc(parseJobs(m.Jobs), func(job call.JobID) bool {
		states, _ := a.states.holding(job)
		return states != nil
	})
	a.workers.expect(l.peer, backlog.NewNotice(unseen, m.Partial, time.Now()))
	if a.host != nil {
		a.host.ExpectOrders(parseJobs(m.JobsBelow), m.Partial)
	}
}

// ExpectSlots names the missed slots that are about to start. It replaces the last list.
func (a *Agent) ExpectSlots(jobs []call.JobID) {
	a.workers.expect(sourceSlots, backlog.NewNotice(jobs, false, time.Now()))
}

// expect replaces the notice of a source.
func (c *workerPool) expect(source string, n *backlog.Notice) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expectLocked(source, n)
	c.dispatchLocked()
}

func (c *workerPool) expectLocked(source string, n *backlog.Notice) {
	if c.notices == nil {
		c.notices = make(map[string]*backlog.Notice)
	}
	c.notices[source] = n
}

// noteArrival takes a job off the notices, whether its call was accepted or not.
func (c *workerPool) noteArrival(job call.JobID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.notices {
		n.NoteArrival(job, time.Now())
	}
	c.dispatchLocked()
}

// placeLocked decides whether a new call with a due time is a part of the backlog.
func (c *workerPool) placeLocked(w *Work) {
	c.arrivals++
	p := &w.place
	p.Arrival = c.arrivals
	if p.Due.IsZero() {
		return
	}

	now := time.Now()
	hasBacklog := c.readStateLocked(now).Front != nil || len(c.notices) > 0
	for _, n := range c.notices {
		if n.Names(p.Job.ID) {
			p.Role = backlog.Late
			return
		}
	}
	if p.Role == backlog.Late {
		c.expectLocked(sourceStall, backlog.NewStallNotice(now))
	} else if hasBacklog {
		p.Role = backlog.Joined
	}
}

// readStateLocked also drops the notices that are no longer open.
func (c *workerPool) readStateLocked(now time.Time) (s backlog.State) {
	for _, w := range slices.AppendSeq(slices.Clone(c.waiting), maps.Keys(c.active)) {
		if w.place.IsInBacklog() {
			s.Backlog = append(s.Backlog, &w.place)
		}
	}
	s.Front = backlog.FindFront(s.Backlog, now)

	maps.DeleteFunc(c.notices, func(_ string, n *backlog.Notice) bool { return !n.IsOpen(now) })
	for _, n := range c.notices {
		s.Hold, s.IsMoreComing = "late work that may still arrive", s.IsMoreComing || n.HasJobs()
	}
	if c.turns.HoldsLateWork(now) {
		s.Hold = "the planned restart"
	}
	return s
}

// dispatchLocked starts the waiting calls that have their turn and a worker, in their order of arrival.
func (c *workerPool) dispatchLocked() {
	if len(c.waiting) == 0 {
		return
	}

	now := time.Now()
	state := c.readStateLocked(now)
	backlog.MarkFront(state, now)
	isAnyWaiting := false
	for _, w := range slices.Clone(c.waiting) {
		v := backlog.Decide(&w.place, state, now)
		switch {
		case v.WaitsFor != "" && !v.IsExpired:
			if w.waitsSince.IsZero() {
				w.waitsSince = now
			}
			w.setWaitsFor(v.WaitsFor)
		case c.mayStart(w.verdict.operator):
			c.dequeueLocked(w)
			c.concludeWaitLocked(w, v, now)
			w.start()
			continue
		}
		isAnyWaiting = isAnyWaiting || w.place.Role != backlog.Free
	}

	if isAnyWaiting && c.look == nil {
		c.look = time.AfterFunc(turnLook, c.lookAgain)
	}
}

func (c *workerPool) lookAgain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.look = nil
	c.dispatchLocked()
}

// concludeWaitLocked applies the verdict that lets a call leave the queue.
func (c *workerPool) concludeWaitLocked(w *Work, v backlog.Verdict, now time.Time) {
	p := &w.place
	if !w.waitsSince.IsZero() {
		w.setWaitsFor("")
		w.countWait(now.Sub(w.waitsSince))
	}

	switch {
	case v.IsExpired:
		p.Role = backlog.Free
		w.expired = call.Errorf(call.Expired, "the order expired at %s while it waited for %s",
			stamp(w.verdict.order.Expiry), v.WaitsFor)
		return
	case v.Overtakes != "" && !w.waitsSince.IsZero():
		w.note = "it ran without waiting any longer for " + v.Overtakes
		p.Due = cmp.Or(p.Due, now) // So the late work that it has overtaken names it.
	case p.IsInBacklog() && backlog.IsNewer(&c.newest, p):
		w.note = "it ran after " + c.newest.Job.String() + ", which became due later"
	}
	if w.Slot() == nil && p.Due.After(c.newest.Due) { // A frequent schedule would put a note on all late work.
		c.newest = *p
	}
}
