package turn

import (
	"context"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

// timeoutLook is the shortest pause between two looks at a timeout that stands still.
const timeoutLook = 10 * time.Millisecond

// waitClock sums the waits of a call for locks and for running work.
type waitClock struct {
	mu    sync.Mutex
	sum   time.Duration
	since time.Time // since is zero unless the call waits.
}

func (k *waitClock) read() (waited time.Duration, isWaiting bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.since.IsZero() {
		return k.sum, false
	}
	return k.sum + time.Since(k.since), true
}

func (k *waitClock) set(isWaiting bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.since.IsZero() {
		k.sum += time.Since(k.since)
	}
	k.since = time.Time{}
	if isWaiting {
		k.since = time.Now()
	}
}

// noteWait gets the name of the job for which the call waits, and "" when the wait is over.
func (c *Call) noteWait(waitsFor string) {
	c.waits.set(waitsFor != "")
	c.OnWait(waitsFor)
}

// Waited returns how long the call has waited since it entered the table.
func (c *Call) Waited() time.Duration {
	waited, _ := c.waits.read()
	return waited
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
			waited, isWaiting := c.waits.read()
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
