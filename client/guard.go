package client

import (
	"context"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/module"
)

// DefaultGuard applies if the overlord does not report a guard.
const DefaultGuard = 100

// Guarded is an order that needs its number of machines confirmed, because its method destroys, or changes
// more than Guard machines.
type Guarded struct {
	Method string
	Effect module.Effect
	Names  []string // the order's machines, sorted; read-only
	Guard  int
}

func guardOf(r *apipb.ResolveResponse) int {
	if g := r.GetGuard(); g > 0 && g <= call.MaxMachines {
		return int(g)
	}
	return DefaultGuard
}

// Guards reports whether a method with this effect needs the number of r's machines confirmed.
func (r Resolved) Guards(effect module.Effect) bool {
	switch effect {
	case module.Read:
		return false
	case module.Change:
		return len(r.Names) > r.Guard
	}
	return true // Destroy, or an effect that this version does not know
}

// confirm returns the confirmed number of machines for an order, or zero if none is needed.
func (c *Client) confirm(ctx context.Context, s module.Schema, r Resolved) (int, error) {
	n := c.opt.Confirmed
	if n == 0 {
		if !r.Guards(s.Effect) {
			return 0, nil
		}
		if c.opt.Confirm == nil {
			return 0, call.Errorf(call.Unconfirmed, "%s (%s) on %d machines needs confirmation; nothing was sent", s.Name, s.Effect, len(r.Names))
		}
		var err error
		if n, err = c.opt.Confirm(ctx, Guarded{Method: s.Name, Effect: s.Effect, Names: r.Names, Guard: r.Guard}); err != nil {
			return 0, err
		}
	}
	if n != len(r.Names) {
		return 0, call.Errorf(call.Unconfirmed, "you confirmed %d machines, but the target now matches %d; nothing "+
			"was sent", n, len(r.Names))
	}
	return n, nil
}
