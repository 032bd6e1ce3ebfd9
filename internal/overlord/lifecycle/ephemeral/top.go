package ephemeral

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/wire/session"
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

// admitAndReport lets the session of an ephemeral machine begin only when the top has heard of it, because orders there
// leave out one that is offline.
func (k *Keeper) admitAndReport(ctx context.Context, s *session.Session) error {
	if err := k.admit(ctx, s); err != nil {
		return err
	}
	name := s.Peer().Name
	if _, isEphemeral := k.Storage.Ephemeral.Own(name); isEphemeral && k.Fleet.Session(name) == nil {
		ctx, stop := context.WithTimeout(ctx, silenceTime)
		defer stop()
		k.AwaitTop(ctx)
	}
	return nil
}

// isArriving reports whether admitAndReport is at work for a machine that has been offline since some time.
func (k *Keeper) isArriving(name string, left time.Time) bool {
	return k.clocks.hasArrived(name, left) && k.clocks.hasArrived(name, time.Now().Add(-silenceTime))
}

// AwaitTop returns when the top has all that this overlord knows now, or a link on the way is down. Without a link, the
// next session brings the news. It reports whether the parent, if there is one, has confirmed them. If a parent that is
// alive takes too long, the answer to the request of ctx says so.
func (k *Keeper) AwaitTop(ctx context.Context) (isConfirmed bool) {
	if !k.Parent.Status().GetConnected() {
		return k.Parent == nil
	}
	ctx, stop := context.WithTimeout(ctx, topTime)
	defer stop()

	firstSign, stopFirst := context.WithTimeout(ctx, silenceTime-k.Parent.Agent.MeasureSilence())
	defer stopFirst()
	err := k.reporting.RunNow(firstSign)
	if err != nil && k.Parent.Agent.MeasureSilence() > 0 {
		return false
	}
	if err != nil && k.reporting.CatchUp(ctx) != nil {
		if request, ok := connect.CallInfoForHandlerContext(ctx); ok {
			request.ResponseHeader().Add(apipb.UnconfirmedHeader, k.Parent.Name)
		}
		return false
	}
	return k.above.isConfirmed.Load()
}
