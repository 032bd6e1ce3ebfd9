package agent

import (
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
	if source != sourceSlots && n.IsOpen(time.Now()) { // A missed slot may be spread far beyond the return.
		c.returned = time.Now()
	}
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

// placeLocked decides whether a new call is late, and when it became due.
func (c *workerPool) placeLocked(w *Work) {
	p, now := &w.place, time.Now()
	c.arrivals++
	p.Arrival = c.arrivals

	isAnnounced, mayMoreCome := false, false
	for _, n := range c.notices {
		mayMoreCome = mayMoreCome || n.IsOpen(now)
		isAnnounced = isAnnounced || (n.IsOpen(now) && n.Names(p.Job.ID))
	}
	switch {
	case p.Role == backlog.Free, p.Due.IsZero():
		p.Due = now.Add(-w.age)
		p.Accepted = p.Due
	case isAnnounced:
		p.Role = backlog.Late
	case p.Role == backlog.Late:
		c.expectLocked(sourceStall, backlog.NewStallNotice(now))
	case !mayMoreCome: // Otherwise it may have overtaken a call of the same backlog, which must come first.
		p.Due = now
	}

	isSentAgain := p.Role == backlog.OnTime && w.age > 0
	p.IsQueued = p.Role == backlog.Late || isSentAgain
	c.warnIfOvertakenLocked(w)
}
