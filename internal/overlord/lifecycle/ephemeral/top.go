package ephemeral

import (
	"context"
	"time"

	"connectrpc.com/connect"
)

const (
	// silenceTime is how long a question to the parent stays without any sign of life, before the link counts as down.
	silenceTime = 3 * time.Second
	// topTime limits the wait for a parent that is alive. It is half of what an agent gives its enrolment.
	topTime = 15 * time.Second
)

// ReportRequests lets a request that has changed a site's machines, labels, groups or maintenances return only when the
// top has them.
func (k *Keeper) ReportRequests(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if k.Parent == nil || req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects {
			return next(ctx, req)
		}

		before := k.Directory.ReadVersion()
		resp, err := next(ctx, req)
		if k.Directory.ReadVersion() != before {
			k.AwaitTop(ctx)
		}
		return resp, err
	}
}

// AwaitTop returns when the top has all that this overlord knows now, or a link on the way is down. Without a link, the
// next session brings the news.
func (k *Keeper) AwaitTop(ctx context.Context) {
	if !k.Parent.Status().GetConnected() {
		return
	}
	ctx, stop := context.WithTimeout(ctx, topTime)
	defer stop()

	firstSign, stopFirst := context.WithTimeout(ctx, silenceTime-k.Parent.Agent.MeasureSilence())
	defer stopFirst()
	if k.reporting.RunNow(firstSign) != nil && k.Parent.Agent.MeasureSilence() == 0 {
		_ = k.reporting.CatchUp(ctx) // The report goes on after the timeout.
	}
}
