package job

import "time"

// endingTime is how long after the deadline the overlord waits for a machine that is stopping its call. A
// program that ignores SIGTERM is killed after 5 s, and its output is worth the wait.
const endingTime = 8 * time.Second

// Ending records that a machine, or one behind a sub-overlord, is stopping a call that timed out.
func (r *Run) Ending(peer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ending == nil {
		r.ending = make(map[string]bool)
		close(r.anyEnding)
	}
	r.ending[peer] = true
}

// AnyEnding returns a channel that the first call of Ending closes.
func (r *Run) AnyEnding() <-chan struct{} { return r.anyEnding }

// takeEnding reports whether Ending was called for peer, and clears the mark.
func (r *Run) takeEnding(peer string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.ending, peer)
	return r.ending[peer]
}

// atDeadline schedules giveUp for the deadline, or endingTime later if calls are being stopped.
func (b *batch) atDeadline(giveUp func()) (stop func()) {
	if b.deadline.IsZero() {
		return func() {}
	}
	left := time.Until(b.deadline)
	first := time.AfterFunc(left, func() {
		if !b.r.takeEnding(b.name) {
			giveUp()
		}
	})
	last := time.AfterFunc(left+endingTime, giveUp)
	return func() {
		first.Stop()
		last.Stop()
	}
}
