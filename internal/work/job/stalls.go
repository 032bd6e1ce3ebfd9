package job

import (
	"context"
	"sync"
	"time"
)

const (
	// returnTime is how long machines get to reconnect after a restart or a long stall. An agent may need 45 s to
	// notice, and then waits up to 30 s. A fleet of 19,000 machines is back after 82 s.
	returnTime = 90 * time.Second

	mostLate = time.Second / 2 // A look that is later has followed a stall.
)

// Stalls notices when this process has not run, as on a host that swaps or in a paused virtual machine. Afterwards
// answers lie unread and machines have dropped their sessions, and no deadline may hold that against them.
type Stalls struct {
	mu      sync.Mutex
	started time.Time     // started is the time of the first Look.
	looked  time.Time     // looked is zero until then.
	pause   time.Duration // pause is the longest time until the next Look.
	latest  stall
}

// stall is a time in which the process did not run.
type stall struct {
	woke     time.Time // woke is when the process ran again.
	graceEnd time.Time // graceEnd is when the machines have had their time to answer or to return.
}

// Look looks at the clock, and promises the next look within a pause. Call it first when the overlord begins to accept
// sessions.
func (s *Stalls) Look(pause time.Duration) {
	s.findLatest()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.started.IsZero() {
		s.started = time.Now()
		s.looked = s.started
	}
	s.pause = pause
}

// findLatest returns the latest stall, and the time of the first Look. It looks at the clock itself, because after a stall the
// timer of a deadline may fire before the next Look.
func (s *Stalls) findLatest() (_ stall, started time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); !s.looked.IsZero() {
		s.latest, s.looked = noteLook(s.latest, s.looked, now, s.pause), now
	}
	return s.latest, s.started
}

// noteLook returns the latest stall after a look at the clock. Machines need about as long to return as the stall has
// lasted, and get twice that.
func noteLook(latest stall, looked, now time.Time, pause time.Duration) stall {
	gap := now.Sub(looked)
	if gap <= pause+mostLate {
		return latest
	}
	return stall{woke: now, graceEnd: later(latest.graceEnd, now.Add(min(2*gap, returnTime)))}
}

// postpone returns when a deadline of a run that was made at some time may be judged. Zero means no deadline.
func (s stall) postpone(deadline, made time.Time, isCancelled bool) time.Time {
	switch {
	case deadline.IsZero(), !s.woke.After(made):
		return deadline
	case isCancelled:
		return later(deadline, earlier(s.graceEnd, s.woke.Add(returnGrace)))
	}
	return later(deadline, s.graceEnd)
}

// postpone returns a deadline, or a later time if the process has stalled during the run.
func (r *Run) postpone(deadline time.Time) time.Time {
	latest, _ := r.shared.Stalls.findLatest()
	return latest.postpone(deadline, r.made, r.Cancelled())
}

// awaitDeadline waits for a deadline and for the grace of any stall. It returns false if ctx ends first.
func (r *Run) awaitDeadline(ctx context.Context, deadline time.Time) bool {
	for ctx.Err() == nil {
		left := time.Until(r.postpone(deadline))
		if left <= 0 {
			return true
		}
		pause(ctx, left, nil)
	}
	return false
}

// findReturnEnd returns until when a peer without a session may be missing only because it or this overlord has
// restarted or stalled. The result is early enough for the calls' deadline, and may be in the past.
//
// This is how a sub-overlord, which knows nothing of stages, waits for the machines of a later one.
func (r *Run) findReturnEnd(w carrier, peer string, deadline time.Time) time.Time {
	end := later(r.findOwnGraceEnd(), w.FindReturnEnd(peer, r.Plan.findGivenTime()))
	if deadline.IsZero() {
		return end
	}
	return earlier(end, r.postpone(deadline).Add(-margin(r.Plan.Timeout)))
}

func (p *Plan) findGivenTime() time.Time {
	return earlier(p.Order.IssuedAt, p.Created).Add(time.Millisecond) // An order has whole milliseconds.
}

// findOwnGraceEnd returns until when all peers may return if this overlord has restarted or stalled since the order
// was given.
func (r *Run) findOwnGraceEnd() (end time.Time) {
	latest, started := r.shared.Stalls.findLatest()
	given := r.Plan.findGivenTime()
	if given.Before(started) {
		end = started.Add(returnTime)
	}
	if given.Before(latest.woke) {
		end = later(end, latest.graceEnd)
	}
	return end
}
