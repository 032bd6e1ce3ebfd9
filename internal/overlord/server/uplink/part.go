package uplink

import (
	"context"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the requests of sub-overlords to the daemon.
func (l *Link) Part() core.Part {
	return core.Part{
		Run: func(context.Context) { l.queueList() },
		FromMachines: []session.Route{
			session.Handle(session.MethodRevoke, l.RevokeBelow),
			session.Handle(session.MethodOrders, l.OrdersOver),
		},
	}
}

// SigningPart adds the requests for which this overlord signs something for a sub-overlord.
func (l *Link) SigningPart() core.Part {
	return core.Part{FromMachines: []session.Route{
		session.Handle(session.MethodGrant, l.GrantBelow),
		session.Handle(session.MethodRecover, l.RecoverBelow),
	}}
}
