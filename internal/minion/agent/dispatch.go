package agent

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"dominion/internal/work/backlog"
)

const (
	// turnLook is the pause between two looks at the calls that wait for their turn, since time alone may free them.
	turnLook = 250 * time.Millisecond

	waitsForWorker = "a free worker"
)

// dispatchLocked starts the waiting calls that have their turn and a worker.
func (c *workerPool) dispatchLocked() {
	if len(c.waiting) == 0 {
		return
	}

	now := time.Now()
	places, waiting := c.listPlacesLocked()
	state := c.readStateLocked(places, now)
	for _, p := range places {
		w := waiting[p]
		waitsForQueue := w != nil && c.dispatchCallLocked(w, state, now)
		if waitsForQueue || p.IsQueued {
			state.Older = append(state.Older, p)
		}
	}

	if len(c.waiting) > 0 && c.look == nil {
		c.look = time.AfterFunc(turnLook, c.lookAgain)
	}
}

func (c *workerPool) lookAgain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.look = nil
	c.dispatchLocked()
}

// listPlacesLocked returns the places of the queue and of all waiting calls, with the oldest first.
func (c *workerPool) listPlacesLocked() (places []*backlog.Place, waiting map[*backlog.Place]*Work) {
	waiting = make(map[*backlog.Place]*Work, len(c.waiting))
	for _, w := range c.waiting {
		places = append(places, &w.place)
		waiting[&w.place] = w
	}
	for w := range c.active {
		if w.place.IsQueued {
			places = append(places, &w.place)
		}
	}

	if slices.ContainsFunc(places, func(p *backlog.Place) bool { return p.IsQueued }) {
		places = backlog.Sort(places, c.returned)
	}
	return places, waiting
}

// readStateLocked also drops the notices that are no longer open.
func (c *workerPool) readStateLocked(places []*backlog.Place, now time.Time) backlog.State {
	hasLateWork := slices.ContainsFunc(places, func(p *backlog.Place) bool { return p.Role >= backlog.Late })
	s := backlog.State{
		Front:        backlog.MarkFront(places, now),
		Returned:     c.returned,
		IsOpen:       hasLateWork || now.Sub(c.lastLate) < backlog.JoinTime,
		IsRestartDue: c.turns.HoldsLateWork(now),
	}

	maps.DeleteFunc(c.notices, func(_ string, n *backlog.Notice) bool { return !n.IsOpen(now) })
	for _, n := range c.notices {
		s.MayMoreCome = true
		s.IsMoreAnnounced = s.IsMoreAnnounced || n.HasJobs()
	}
	return s
}

// dispatchCallLocked starts a call, fails it, or lets it wait.
func (c *workerPool) dispatchCallLocked(w *Work, state backlog.State, now time.Time) (waitsForQueue bool) {
	p := &w.place
	v := backlog.Decide(p, state, now)
	waitsForQueue = v.WaitsFor != ""
	if !waitsForQueue && !c.mayStart(w.verdict.operator) {
		v = backlog.Verdict{WaitsFor: waitsForWorker, IsExpired: w.isLimitedByTimeout && now.After(p.Until)}
	}

	if v.IsExpired {
		c.failUnstartedLocked(w, w.explainExpiry(v.WaitsFor))
		return false
	}

	w.setWaitsFor(v.WaitsFor)
	switch {
	case v.WaitsFor == "":
		c.noteOrderLocked(w, state, now)
		c.dequeueLocked(w)
		w.start()
		return false
	case v.NeedsRelations:
		w.lookUp(state.Older)
	case waitsForQueue:
		w.waitedFor = v.WaitsFor
		p.IsQueued = p.IsQueued || state.IsOpen
	}
	w.waitsSince = cmp.Or(w.waitsSince, now)
	return waitsForQueue
}

// failUnstartedLocked lets a call that has waited in vain report that. It needs no free worker.
func (c *workerPool) failUnstartedLocked(w *Work, why error) {
	c.dequeueLocked(w)
	w.place.IsQueued = false
	w.expired = why
	w.setWaitsFor("")
	w.start()
}

// findRelationsLocked asks the machine in the background, since a file system or systemd may hang.
func (c *workerPool) findRelationsLocked(ctx context.Context, w *Work, older []*backlog.Place) {
	if w.stopLookup != nil {
		return
	}

	ctx, stop := context.WithCancel(context.WithoutCancel(ctx)) // Like the call, it outlives the session.
	w.stopLookup = stop
	go func() {
		defer stop()
		relations := backlog.FindRelations(ctx, w.place.Subjects, older, c.resolve)

		c.mu.Lock()
		defer c.mu.Unlock()
		w.stopLookup = nil
		w.place.Relations = relations
		c.dispatchLocked()
	}()
}

// noteOrderLocked gives a warning to a call that starts out of its order.
func (c *workerPool) noteOrderLocked(w *Work, state backlog.State, now time.Time) {
	p := &w.place
	if p.HasUnknownEffect { // Otherwise no related change has passed it since its arrival.
		c.warnIfOvertakenLocked(w)
	}

	mayBeUndone := w.kind >= kindCommand || p.Job.Method == "reboot.cancel"
	if !mayBeUndone || w.Slot() != nil { // A frequent schedule would warn all the time.
		return
	}
	w.note = cmp.Or(backlog.DescribeOvertaking(p, state, w.waitedFor, now), w.note)
	if p.Role != backlog.Free && p.Due.After(c.newest.Due) {
		c.newest = backlog.Place{Job: p.Job, Due: p.Due, Signed: p.Signed, Issued: p.Issued}
	}
}

func (c *workerPool) warnIfOvertakenLocked(w *Work) {
	if w.place.Role == backlog.Late && backlog.IsNewer(&c.newest, &w.place) {
		w.note = "it ran after " + c.newest.Job.String() + ", which became due later"
	}
}
