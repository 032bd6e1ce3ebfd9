package steps

import (
	"context"
	"errors"
	"time"
)

// CleanupTime is how long the steps with Always may take in all after a maintenance, a freeze or a restore.
const CleanupTime = 10 * time.Minute

var errCleanupTime = errors.New("the cleanup steps timed out after 10 minutes")

// cleanupClock measures the use of CleanupTime. It stands still while the agent is down, so that a slow reboot does
// not leave the machine drained.
type cleanupClock struct {
	before time.Duration // before is the time that earlier processes have spent.
	began  time.Time     // began is zero until this process starts a step under the limit.
}

func (c cleanupClock) sumSpent() time.Duration {
	if c.began.IsZero() {
		return c.before
	}
	return c.before + time.Since(c.began)
}

// limitCleanup returns the context for a step that is about to start.
func (r *Run) limitCleanup(ctx context.Context, s Step) (context.Context, context.CancelFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stop == nil || !r.stop.Limited || !s.Always {
		return ctx, func() {}
	}

	if r.cleanup.began.IsZero() {
		r.cleanup.began = time.Now()
	}
	return context.WithTimeoutCause(ctx, CleanupTime-r.cleanup.sumSpent(), errCleanupTime)
}
