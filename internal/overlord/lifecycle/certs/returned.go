package certs

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/trust/pki"
)

const (
	eventOfReturn = "dominion.returned"
	returnOpen    = 24 * time.Hour // returnOpen is how long that event stays open.
)

// OnReturned raises an event for a member that has replaced an expired certificate. It may be a discarded disk.
func (cm *Manager) OnReturned(ctx context.Context, id pki.Identity, expired time.Time) {
	text := fmt.Sprintf("is back with a new certificate, after its last one expired on %s; if it no longer belongs "+
		"to the fleet: dominion machines remove %s", expired.UTC().Format(time.DateOnly), id.Name)
	cm.syncReturns(context.WithoutCancel(ctx), eventstore.Problem{
		Machine: id.Name, Name: eventOfReturn, Level: event.Warning, Text: text,
	})
}

// syncReturns opens the events of some returns, and closes those that have been open long enough.
func (cm *Manager) syncReturns(ctx context.Context, returns ...eventstore.Problem) {
	scope := eventstore.Scope{
		Prefix: eventOfReturn, IsForMachines: true,
		IsOutdated: func(*eventstore.OpenProblem, string, time.Time) bool { return true },
	}
	if len(returns) == 0 {
		scope.DescribeEnd = func(open *eventstore.OpenProblem) string {
			if time.Since(open.RaisedAt).Abs() < returnOpen {
				return ""
			}
			return "returned more than a day ago"
		}
	}
	if err := cm.Events.Sync(ctx, scope, returns, time.Now()); err != nil && ctx.Err() == nil {
		cm.Log.Warn("cannot update the events about machines that have returned", "error", err)
	}
}
