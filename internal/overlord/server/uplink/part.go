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
			l.RefuseWhileHeld(session.Handle(session.MethodGrant, l.GrantBelow)),
			l.RefuseWhileHeld(session.Handle(session.MethodRecover, l.RecoverBelow)),
			session.Handle(session.MethodRevoke, l.RevokeBelow),
			session.Handle(session.MethodOrders, l.OrdersOver),
		},
	}
}
