package turn

import (
	"context"
	"time"

	"dominion/internal/sys/await"
)

// timeoutLook is the shortest pause between two looks at a timeout that stands still.
const timeoutLook = 10 * time.Millisecond

// noteWait gets the name of the job for which the call waits, and "" when the wait is over.
func (c *Call) noteWait(waitsFor string) {
	waited := c.Waited()
	c.table.mu.Lock()
	c.waited = waited
	c.waitsSince = time.Time{}
	if waitsFor != "" {
		c.waitsSince = time.Now()
	}
	c.table.mu.Unlock()

	c.OnWait(waitsFor)
}

// Waited returns how long the call has waited for locks and for running work.
func (c *Call) Waited() time.Duration {
	waited, _ := c.readWaits()
	return waited
}

func (c *Call) readWaits() (waited time.Duration, isWaiting bool) {
	if c.table == nil { // It has yet to enter.
		return 0, false
	}

	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if c.waitsSince.IsZero() {
		return c.waited, false
	}
	return c.waited + time.Since(c.waitsSince), true
}

// pausingContext ends after a timeout that stands still while its call waits.
type pausingContext struct {
	context.Context //nolint:containedctx // It is a context itself.

	call *Call
	end  time.Time // end is the deadline, less all waits of the call.
}

// Deadline implements context.Context. It moves with each wait.
func (p pausingContext) Deadline() (time.Time, bool) {
	own := p.end.Add(p.call.Waited())
	if outer, ok := p.Context.Deadline(); ok && outer.Before(own) {
		return outer, true
	}
	return own, true
}

// WithTimeout is context.WithTimeoutCause for a method. If its call has PausesTimeout, waits do not count against the
// timeout. The context then also ends if the method still waits when its waits have used up the allowance.
func WithTimeout(ctx context.Context, timeout, allowance time.Duration, cause error) (context.Context, func()) {
	c := FindCall(ctx)
	if c.IsRead || !c.PausesTimeout {
		return context.WithTimeoutCause(ctx, timeout, cause)
	}

	before := c.Waited()
	end := time.Now().Add(timeout - before)
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		defer cancel(cause)
		for ctx.Err() == nil {
			waited, isWaiting := c.readWaits()
			workLeft := time.Until(end.Add(waited))
			waitLeft := allowance - (waited - before)
			hasWaitedInVain := isWaiting && waitLeft <= 0
			if workLeft <= 0 || hasWaitedInVain {
				return
			}
			_ = await.Sleep(ctx, max(min(workLeft, waitLeft), timeoutLook)) // The loop tests ctx.
		}
	}()
	return pausingContext{Context: ctx, call: c, end: end}, func() { cancel(nil) }
}
