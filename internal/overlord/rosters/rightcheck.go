package rosters

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/policy"
	"dominion/internal/roster"
)

// checkRightInPolicy refuses a right for a time that the overlord's policy would never let its author use.
func (k *Keeper) checkRightInPolicy(who policy.Subject, right *roster.Evidence) error {
	methods, machines := roster.ExpandRight(right, k.Jobs.Methods.Schemas(), k.listKnown())
	mayCall := func(method string) bool {
		d := k.Access.Policy().Decide(policy.Request{Who: who, At: time.Now()}, policy.Call{Method: method}, machines)
		return len(d.Denied) < len(machines) || len(d.Unmet) > 0 // Other arguments may meet a condition.
	}
	if slices.ContainsFunc(methods, mayCall) {
		return nil
	}
	return call.Errorf(call.Denied, "the overlord's policy does not let %s call %.100s there, and no approval "+
		"changes that; see: dominion whoami", who.Name, right.Methods)
}
