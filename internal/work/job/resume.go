package job

import (
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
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
	Err    error       // why there is no answer: SessionLost or another code
}

// callUpdate holds the events of one call that the driver has not handled yet.
type callUpdate struct {
	arrived  bool   // The machine has a new session.
	lost     bool   // The session that carried the call has ended.
	query    bool   // The machine has a newer state and should be queried.
	rerouted bool   // The sub-overlord failed, and the driver has to send the call.
	refused  string // It says why the machine cannot take the call now.
	answer   Answer // Its Number is 0 if none has come.
}

// inbox passes events from sessions to the driver. Each call has one entry, however much its machine sends.
type inbox struct {
	ready chan struct{} // It holds a token while updates wait.

	mu      sync.Mutex
	updates map[int]*callUpdate // The key is the position in Plan.Machines.
}

// postUpdate records an event of call i, and wakes the driver.
func (in *inbox) postUpdate(i int, set func(*callUpdate)) {
	in.mu.Lock()
	u := in.updates[i]
	if u == nil {
		if in.updates == nil {
			in.updates = make(map[int]*callUpdate)
		}
		u = new(callUpdate)
		in.updates[i] = u
	}
	set(u)
	in.mu.Unlock()
	await.Notify(in.ready)
}

func (in *inbox) takeUpdates() map[int]*callUpdate {
	in.mu.Lock()
	defer in.mu.Unlock()
	updates := in.updates
	in.updates = nil
	return updates
}

// postIfPending posts an update for a machine that has no result yet and is reached directly.
func (r *Run) postIfPending(machine string, set func(*callUpdate)) {
	if i, ok := r.Plan.index(machine); ok && r.callState(i) < call.Finished && !r.Routes.isDelegated(i) {
		r.inbox.postUpdate(i, set)
	}
}

// Arrived reports a machine's new session. The run sends a waiting call, or queries one that it has sent.
// It never blocks.
func (r *Run) Arrived(machine string) {
	r.postIfPending(machine, func(u *callUpdate) { u.arrived = true })
}

// Lost reports the end of the session that carried a machine's call. It never blocks.
func (r *Run) Lost(machine string) {
	r.postIfPending(machine, func(u *callUpdate) { u.lost = true })
}

// Finishing reports that a machine has finished its call. The run asks for the result. It never blocks.
func (r *Run) Finishing(machine string) {
	r.postIfPending(machine, func(u *callUpdate) { u.query = true })
}

// DeliverAnswer takes a machine's answer to a query about its call. It never blocks.
func (r *Run) DeliverAnswer(machine string, a Answer) {
	i, ok := r.Plan.index(machine)
	if !ok {
		return
	}
	if a.Err == nil && a.State == Finished {
		a.Result.Machine = machine
		r.vouch(int32(i))
		r.deliver(i, a.Result)
		return
	}
	r.inbox.postUpdate(i, func(u *callUpdate) {
		if a.Number > u.answer.Number {
			u.answer = a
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
	for _, g := range r.stored.groups {
		if _, ok := slices.BinarySearch(g.Names, machine); ok {
			r.state[i].Store(uint32(call.Stored)) // cache the answer: a machine may keep asking
			return true
		}
	}
	return false
}

// Busy reports whether the process should wait for the run before it exits: a connected machine has a
// call, a result is not stored yet, or only the job's end is left. The resumed job recovers everything else.
func (r *Run) Busy(connected func(machine string) bool) bool {
	// This counts by the calls' states, because r.counts follows them a moment later.
	finished, isDue := len(r.Plan.Unknown), !r.Plan.Order.Early(time.Now())
	for i, name := range r.Plan.Machines() {
		if hop := r.Routes.hopOf(i); hop != "" {
			name = hop
		}
		switch at := r.callState(i); {
		case at >= call.Finished:
			finished++
		case at > call.Planned && isDue && connected(name):
			return true
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rolling != nil {
		finished -= r.rolling.heldCount // Their machines keep these results.
	}
	return r.stored.counts.Done() < finished || finished == r.counts.Targeted && !r.stored.stopped
}

// earlierProcess is what an earlier process did for a job that is resumed.
type earlierProcess struct {
	resumed bool            // That process began the job or, in a rollout, the current stage.
	unsent  map[string]bool // It never sent the order to these machines and sub-overlords.
	unknown map[string]bool // It stored the results of these names of Plan.Unknown.
}

// Restore loads a group that an earlier process stored. Call it for each group, in order, before Resume.
func (r *Run) Restore(g Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stored.base = g.Number + 1
	r.counts.Add(g.Status, len(g.Names))
	r.stored.counts.Add(g.Status, len(g.Names))
	r.restoreLocked(g)
	for _, name := range g.Names {
		if i, ok := r.Plan.index(name); ok {
			r.state[i].Store(uint32(call.Stored))
			r.Routes.excludeRefusedLocked(i, g)
			continue
		}
		if r.earlier.unknown == nil {
			r.earlier.unknown = make(map[string]bool)
		}
		r.earlier.unknown[name] = true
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
	r.earlier.unsent = make(map[string]bool, len(names))
	for _, n := range names {
		r.earlier.unsent[n] = true
	}
}

// Resume marks the job as begun by an earlier process; call it before Do. A machine without a result may
// have its call already, so Do queries it, unless Unsent named it. cancelled marks the job as withdrawn.
func (r *Run) Resume(cancelled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.earlier.resumed = true
	for i := range r.state {
		if r.earlier.unsent[r.name(i)] && !r.Routes.isDelegated(i) {
			continue
		}
		if r.rolling == nil || int(r.Plan.stageOf[i]) < r.rolling.state.Begun {
			r.advance(i, call.Sent)
		}
	}
	if cancelled {
		r.markCancelledLocked()
	}
}
