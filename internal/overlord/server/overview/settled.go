package overview

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/wire/session"
)

const (
	// passTime is how long one pass waits for the tasks, and then for the sub-overlords. All passes together
	// get twice as long.
	passTime = 5 * time.Second
	// mostPasses ends the wait on an overlord whose state changes all the time.
	mostPasses = 20
)

// AwaitSettled implements FleetServiceHandler.
func (a *API) AwaitSettled(ctx context.Context, req *apipb.AwaitSettledRequest) (*apipb.AwaitSettledResponse, error) {
	if req.OnlyTop {
		return &apipb.AwaitSettledResponse{IsSettled: a.AwaitTop(ctx)}, nil
	}

	ctx, stop := context.WithTimeout(ctx, 2*passTime)
	defer stop()
	for range mostPasses {
		pass := a.settleOnce(ctx)
		if pass.IsLate || !pass.HasChanged {
			return &apipb.AwaitSettledResponse{IsSettled: !pass.IsLate}, nil
		}
	}
	return &apipb.AwaitSettledResponse{}, nil
}

// settleForParent answers session.settle.
func (a *API) settleForParent(ctx context.Context, _ []byte) (session.SettleResult, error) {
	return a.settleOnce(ctx), nil
}

// settleOnce has the tasks handle the present version, and then those of each connected sub-overlord.
func (a *API) settleOnce(ctx context.Context) (out session.SettleResult) {
	version := a.Tasks.Version()
	own, stop := context.WithTimeout(ctx, subquery.LimitWait(ctx, passTime))
	defer stop()
	out.IsLate = a.Tasks.Settle(own) != nil

	var mu sync.Mutex
	subquery.AskEach(ctx, passTime, slices.Values(a.Fleet.Subs()), func(ctx context.Context, sub string) {
		var below session.SettleResult
		err := subquery.Ask(ctx, a.Core, sub, session.MethodSettle, struct{}{}, &below)

		mu.Lock()
		defer mu.Unlock()
		out.HasChanged = out.HasChanged || below.HasChanged
		out.IsLate = out.IsLate || below.IsLate || subquery.OutcomeOf(err) == subquery.Silent
	})
	out.HasChanged = out.HasChanged || a.Tasks.Version() != version
	return out
}
