package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Reconnect spreads reconnection attempts, so that the minions of a restarted overlord do not all return at
// once. Each wait is uniform from 0 to a limit that grows with the time since the first wait: 2 s until 2
// s have passed, then 4 s until 6 s, 8 s until 14 s, 16 s until 30 s, and 30 s. A few short waits
// therefore do not raise the limit: after an outage of D, every minion is back within about D + 4 s. The
// zero value is ready to use. It is not safe for concurrent use.
type Reconnect struct {
	Rand  *rand.Rand // nil: the global generator
	began time.Time  // start of the first wait; zero: none yet
	woke  time.Time  // It is the end of the last Wait, and zero after Reset.
	brisk bool       // see Hurry
}

// After Hurry, no wait exceeds briskLimit for briskTime. The timeout of a call runs while its machine is offline.
const (
	briskLimit = 3 * time.Second
	briskTime  = time.Minute
)

// MaxUnanswered is how long an overlord lets a new connection wait for its first answer in a storm.
const MaxUnanswered = 8 * time.Second

// An attempt that took slowAttempt has stood in the queue of a busy overlord, which holds the work of MaxUnanswered.
// A shorter wait would only add attempts, and after a longer one the last machines would find the overlord idle.
const (
	slowAttempt = 4 * time.Second
	firstLimit  = 2 * time.Second
)

// Next returns the wait before the next attempt.
func (b *Reconnect) Next() time.Duration {
	now := time.Now()
	if b.began.IsZero() {
		b.began = now
	}
	limit, passed := firstLimit, now.Sub(b.began)
	for end := limit; passed >= end && limit < 30*time.Second; end += limit {
		limit *= 2
	}
	limit = min(limit, 30*time.Second)
	if b.brisk && passed < briskTime {
		limit = min(limit, briskLimit)
	}
	if !b.woke.IsZero() && now.Sub(b.woke) >= slowAttempt {
		limit = min(limit, MaxUnanswered)
	}
	if b.Rand != nil {
		return time.Duration(b.Rand.Int64N(int64(limit)))
	}
	return time.Duration(rand.Int64N(int64(limit)))
}

// Reset restores the shortest wait. Call it once a session has passed HELLO.
func (b *Reconnect) Reset() { *b = Reconnect{Rand: b.Rand} }

// Hurry keeps the waits of the first minute short, until the next Reset.
func (b *Reconnect) Hurry() { b.brisk = true }

// Wait sleeps for Next plus atLeast, the delay that the peer's GOAWAY asked for. If ctx ends first, it
// returns the cause.
func (b *Reconnect) Wait(ctx context.Context, atLeast time.Duration) error {
	t := time.NewTimer(atLeast + b.Next())
	defer t.Stop()
	select {
	case <-t.C:
		b.woke = time.Now()
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
