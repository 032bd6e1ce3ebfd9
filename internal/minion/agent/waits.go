package agent

import (
	"cmp"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

// waitDelay is how long a change of a wait must last before the overlord hears of it. It ends halfway between two
// reports of progress, so that machines which began to wait together appear in the same one.
const waitDelay = 1500 * time.Millisecond

// waitNote says what a call waits for. The overlord reads it with session.job, which it asks after an ACK with WAITS.
// It also asks on each new session, so a lost ACK needs no repetition.
type waitNote struct {
	mu    sync.Mutex
	text  string
	shown string      // shown follows text after waitDelay.
	timer *time.Timer // timer is nil unless shown is about to change.
	asker *Link       // asker has asked about the job last. The call's own session may be over.

	hasWaited bool // hasWaited reports whether the overlords have to extend their deadlines.
}

// setWaitsFor notes for what the call waits, such as "job X of ann", or "" if it does not wait. It does not block.
func (w *Work) setWaitsFor(text string) {
	n := &w.waitsFor
	n.mu.Lock()
	defer n.mu.Unlock()

	if text != "" && w.extendsDeadline && !n.hasWaited {
		n.hasWaited = true
		go w.sendAck(cmp.Or(n.asker, w.link), fleetpb.Ack_WAITED)
	}

	n.text = text
	switch {
	case text != n.shown && n.timer == nil:
		n.timer = time.AfterFunc(waitDelay, w.announceWait)
	case text == n.shown && n.timer != nil:
		n.timer.Stop()
		n.timer = nil
	}
}

func (w *Work) announceWait() {
	n := &w.waitsFor
	n.mu.Lock()
	n.shown, n.timer = n.text, nil
	l := cmp.Or(n.asker, w.link)
	n.mu.Unlock()

	w.sendAck(l, fleetpb.Ack_WAITS)
}

// sendAck does nothing if l is nil.
func (w *Work) sendAck(l *Link, state fleetpb.Ack_State) {
	if l != nil {
		ack := &fleetpb.Ack{State: state, Jobs: [][]byte{w.verdict.order.Job[:]}}
		_ = l.session.Ack(0, ack) // It fails only if the session is over.
	}
}

// subscribeToWait returns the state of a running job, and has later changes of its wait announced on this session.
func (l *Link) subscribeToWait(job call.JobID) session.JobResult {
	w := cmp.Or(l.agent.schedule.find(job), l.agent.workers.find(job))
	if w == nil {
		return session.JobResult{State: session.JobRunning}
	}

	n := &w.waitsFor
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asker = l
	return session.JobResult{State: session.JobRunning, WaitsFor: n.shown, HasWaited: n.hasWaited}
}
