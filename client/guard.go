package client

import (
	"bytes"
	"context"
	"strings"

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
	// Doc is the first sentence of the method's description, or empty.
	Doc string
	// IsBounded reports whether the order would go ahead without Options.Confirm: Options.Limit is set, or the target is
	// the full name of one machine.
	IsBounded bool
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

// isBounded reports whether the caller has already said how many machines a call may have. The name of one machine is
// not enough for process.match, which reads like a search.
func (c *Client) isBounded(method string, args []byte, machines []string) bool {
	const kills = "process.match"
	hasKillingStep := method == MethodSteps && bytes.Contains(args, []byte(`"`+kills+`"`))
	killsByPattern := method == kills || hasKillingStep
	isNamed := len(machines) == 1 && strings.EqualFold(c.target, machines[0])
	return c.opt.Limit > 0 || (isNamed && !killsByPattern)
}

// confirm returns the confirmed number of machines for an order, or zero if none is needed.
func (c *Client) confirm(ctx context.Context, s module.Schema, r Resolved, isBounded bool) (n int, err error) {
	switch {
	case c.opt.Confirmed != 0:
		n = c.opt.Confirmed
	case !r.Guards(s.Effect):
		return 0, nil
	case c.opt.Confirm != nil:
		doc, _, _ := strings.Cut(s.Doc, ". ")
		n, err = c.opt.Confirm(ctx, Guarded{
			Method: s.Name, Effect: s.Effect, Names: r.Names, Guard: r.Guard, Doc: strings.TrimSuffix(doc, "."),
			IsBounded: isBounded,
		})
	case isBounded:
		n = len(r.Names)
	default:
		const text = "%s (%s) on %d machines needs confirmation; nothing was sent"
		err = call.Errorf(call.Unconfirmed, text, s.Name, s.Effect, len(r.Names))
	}
	if err != nil {
		return 0, err
	}

	if n != len(r.Names) {
		return 0, call.Errorf(call.Unconfirmed, "you confirmed %d machines, but the target now matches %d; nothing "+
			"was sent", n, len(r.Names))
	}
	return n, nil
}
