package job

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/await"
)

// State is the state of a call as its machine reports it.
type State int

// The states of a call at its machine.
const (
	None     State = iota // the machine never received the call, or has a new journal
	Running               // waiting to start, or running
	Finished              // the answer carries the result
)

// Answer is a machine's reply to a query about its call.
type Answer struct {
	Number uint64 // of the query
	State  State
	Result call.Result // with Finished
	Birth  time.Time   // with None: when the machine's journal began, by the overlord's clock
	Err    error       // why there is no answer: SessionLost, NotFound (the agent is too old for queries) or another code
}

// news holds the events of one call that the driver has not handled yet.
type news struct {
	arrived  bool   // its machine has a new session
	lost     bool   // the session that carried the call has ended
	look     bool   // the machine has a newer state and should be queried
	rerouted bool   // its sub-overlord failed, and the driver has to send the call
	refused  string // why the machine cannot take the call now
	answer   Answer // Number 0: none
}

// postNews records an event and wakes the driver. Each call has one entry, however much its machine sends.
func (r *Run) postNews(i int, set func(n *news)) {
	r.newsMu.Lock()
	n := r.news[i]
	if n == nil {
		if r.news == nil {
			r.news = make(map[int]*news)
		}
		n = new(news)
		r.news[i] = n
	}
	set(n)
	r.newsMu.Unlock()
	await.Notify(r.poke)
}

func (r *Run) takeNews() map[int]*news {
	r.newsMu.Lock()
	defer r.newsMu.Unlock()
	n := r.news
	r.news = nil
	return n
}

// tellOpen calls tell for a machine that has no result yet and is reached directly.
func (r *Run) tellOpen(machine string, set func(n *news)) {
	if i, ok := r.Plan.index(machine); ok && r.callState(i) < call.Finished && !r.Routes.isDelegated(i) {
		r.postNews(i, set)
	}
}

// Arrived reports a machine's new session. The run sends a waiting call, or queries one that it has sent.
// It never blocks.
func (r *Run) Arrived(machine string) { r.tellOpen(machine, func(n *news) { n.arrived = true }) }

// Lost reports the end of the session that carried a machine's call. It never blocks.
func (r *Run) Lost(machine string) { r.tellOpen(machine, func(n *news) { n.lost = true }) }

// Finishing reports that a machine has finished its call. The run asks for the result. It never blocks.
func (r *Run) Finishing(machine string) { r.tellOpen(machine, func(n *news) { n.look = true }) }

// DeliverAnswer takes a machine's answer to a query about its call. It never blocks.
func (r *Run) DeliverAnswer(machine string, a Answer) {
	i, ok := r.Plan.index(machine)
	if !ok {
		return
	}
	if a.Err == nil && a.State == Finished {
		a.Result.Machine = machine
		r.deliver(i, a.Result)
		return
	}
	r.postNews(i, func(n *news) {
		if a.Number > n.answer.Number {
			n.answer = a
		}
	})
}

// Kept reports whether the result of a machine is stored.
func (r *Run) Kept(machine string) bool {
	i, ok := r.Plan.index(machine)
	if !ok {
		return false
	}
	if at := r.callState(i); at != call.Finished {
		return at == call.Stored
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.groups {
		if _, ok := slices.BinarySearch(g.Names, machine); ok {
			r.state[i].Store(uint32(call.Stored)) // cache the answer: a machine may keep asking
			return true
		}
	}
	return false
}

// Busy reports whether the process should wait for the run before it exits: a connected machine has a
// call, or a result is not stored yet. The resumed job recovers everything else.
func (r *Run) Busy(connected func(machine string) bool) bool {
	r.mu.Lock()
	unstored := r.known.Done() < r.counts.Done()
	r.mu.Unlock()
	if unstored || r.Plan.Order.Early(time.Now()) {
		return unstored
	}
	for i, name := range r.Plan.Machines() {
		if hop := r.Routes.hopOf(i); hop != "" {
			name = hop
		}
		if at := r.callState(i); at > call.Planned && at < call.Finished && connected(name) {
			return true
		}
	}
	return false
}

// Restore loads a group that an earlier process stored. Call it for each group, in order, before Resume.
func (r *Run) Restore(g Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.base = g.Number + 1
	r.counts.Add(g.Status, len(g.Names))
	r.known.Add(g.Status, len(g.Names))
	r.restoreLocked(g)
	for _, name := range g.Names {
		if i, ok := r.Plan.index(name); ok {
			r.state[i].Store(uint32(call.Stored))
			r.Routes.excludeRefusedLocked(i, g)
			continue
		}
		if r.unknown == nil {
			r.unknown = make(map[string]bool)
		}
		r.unknown[name] = true
	}
}

// ExtendExpiry extends the order's expiry to at least left from now. Call it before Resume if the clock may be
// ahead, as after a boot with a dead battery. Machines still refuse an expired order.
func (r *Run) ExtendExpiry(left time.Duration) {
	r.expiry = later(r.expiry, time.Now().Add(left))
}

// Unsent names the machines and sub-overlords that were never sent the order. Call it before Resume.
func (r *Run) Unsent(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unsent = make(map[string]bool, len(names))
	for _, n := range names {
		r.unsent[n] = true
	}
}

// Resume marks the job as begun by an earlier process; call it before Do. A machine without a result may
// have its call already, so Do queries it, unless Unsent named it. cancelled marks the job as withdrawn.
func (r *Run) Resume(cancelled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resumed = true
	for i := range r.state {
		if r.unsent[r.name(i)] && !r.Routes.isDelegated(i) {
			continue
		}
		if r.rolling == nil || int(r.Plan.stageOf[i]) < r.rolling.state.Begun {
			r.advance(i, call.Sent)
		}
	}
	if cancelled && !r.cancelled {
		r.cancelled = true
		close(r.stop)
	}
}
