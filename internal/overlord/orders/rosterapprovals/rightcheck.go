package rosterapprovals

import (
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// checkRightInPolicy refuses a right for a time if an entry of its list of methods is mistyped, or if the overlord's
// policy would never let its author use that entry.
func (k *Keeper) checkRightInPolicy(who policy.Subject, right *roster.Evidence) error {
	methods, machines := roster.ExpandRight(right, k.Jobs.Methods.Schemas(), k.listKnown())
	mayCall := func(method string) bool {
		d := k.Access.Policy().Decide(policy.Request{Who: who, At: time.Now()}, policy.Call{Method: method}, machines)
		return len(d.Denied) < len(machines) || len(d.Unmet) > 0 // Other arguments may meet a condition.
	}

	for entry := range strings.SplitSeq(right.Methods, ",") {
		pattern, err := target.Glob(entry)
		if err != nil { // The comma was inside brackets.
			continue
		}
		matching := slices.DeleteFunc(slices.Clone(methods), func(method string) bool { return !pattern.Match(method) })
		if len(matching) == 0 {
			return errNoMethod(entry)
		}
		if !slices.ContainsFunc(matching, mayCall) {
			return call.Errorf(call.Denied, "the overlord's policy does not let %s call %.100s there, even with an "+
				"approval; see: dominion whoami", who.Name, entry)
		}
	}
	return nil
}

func errNoMethod(pattern string) error {
	return call.Errorf(call.Invalid, "no method matches %.100q; see: dominion modules", pattern)
}
