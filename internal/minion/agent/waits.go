package agent

import (
	"cmp"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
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
}

// setWaitsFor notes for what the call waits, such as "job X of ann", or "" if it does not wait. It does not block.
func (w *Work) setWaitsFor(text string) {
	n := &w.waitsFor
	n.mu.Lock()
	defer n.mu.Unlock()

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

	if l != nil {
		ack := &fleetpb.Ack{State: fleetpb.Ack_WAITS, Jobs: [][]byte{w.verdict.order.Job[:]}}
		_ = l.session.Ack(0, ack) // It fails only if the session is over.
	}
}

// subscribeToWait returns what a job's call waits for, and has later changes announced on this session.
func (l *Link) subscribeToWait(job call.JobID) string {
	w := cmp.Or(l.agent.schedule.find(job), l.agent.workers.find(job))
	if w == nil {
		return ""
	}

	n := &w.waitsFor
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asker = l
	return n.shown
}
