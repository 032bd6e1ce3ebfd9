package job

import (
	"context"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// endingTime is how long after the deadline the overlord waits for a machine that is stopping its call. A
// program that ignores SIGTERM is killed after 5 s, and its output is worth the wait.
const endingTime = 8 * time.Second

// Ending records that a machine, or one behind a sub-overlord, is stopping a call that timed out.
func (r *Run) Ending(peer string) { r.endings.add(peer) }

// AnyEnding returns a channel that the first call of Ending closes.
func (r *Run) AnyEnding() <-chan struct{} { return r.endings.first }

// enforceDeadline calls giveUp at the deadline, or endingTime later if calls are being stopped, unless ctx ends.
func (b *batch) enforceDeadline(ctx context.Context, giveUp context.CancelCauseFunc) {
	if b.deadline.IsZero() || !b.r.awaitDeadline(ctx, b.deadline) {
		return
	}
	if !b.r.awaitDeadline(ctx, b.findDeadline()) { // A call may have waited meanwhile.
		return
	}

	last := b.r.postpone(b.findDeadline()).Add(endingTime + b.r.Plan.cleanupTime())
	if !b.r.endings.take(b.name) || b.r.awaitDeadline(ctx, last) {
		giveUp(errDeadline)
	}
}

// NameTimeout corrects a cancelled result if an overlord on another route has stopped the call for the order's timeout.
// A machine cannot tell that from a cancellation, and gives the same result to every route.
func (r *Run) NameTimeout(res call.Result) call.Result {
	if !IsWithdrawn(res) || r.Cancelled() {
		return res
	}

	const hops = 2 // Each has a deadline that is earlier by the margin.
	p := r.Plan
	hasOneDeadline := p.Timeout > 0 && !p.Wait && p.Rollout == nil
	if hasOneDeadline && time.Since(p.Order.IssuedAt) >= p.Nominal-hops*margin(p.Nominal) {
		return AsTimeout(res, p.Nominal)
	}
	return res
}

// IsWithdrawn reports whether a machine has ended a call because it was told to.
func IsWithdrawn(res call.Result) bool {
	return res.Code == call.Cancelled && (res.Took > 0 || res.Cause == call.Withdrawn)
}

// AsTimeout returns the result of a call that a timeout has ended. The detail keeps the step that it names.
func AsTimeout(res call.Result, timeout time.Duration) call.Result {
	res.Code = call.Timeout
	res.Cause = ""
	res.Detail = strings.TrimSuffix(res.Detail, errtext.Withdrawn) + "not done within " + timeout.String()
	return res
}
