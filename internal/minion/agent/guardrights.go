package agent

import (
	"dominion/call"
	"dominion/internal/trust/policy"
)

// CheckGuardRights refuses work whose guarded changes need further rights, unless all overlords on its route have said
// that they judge those. Any other overlord lets an operator pass who may only write files.
func (w *Work) CheckGuardRights(areJudged bool) error { return w.verdict.checkGuardRights(areJudged) }

func (d verdict) checkGuardRights(areJudged bool) error {
	if areJudged {
		return nil
	}

	calls := []policy.Call{{Method: d.order.Method, Args: d.args}}
	if d.steps != nil {
		calls = d.steps.ListCalls()
	}
	for _, c := range calls {
		if policy.IsNamedInFull(c.Method) {
			return call.Errorf(call.Denied, "an overlord on the way to this machine cannot check the right to call %s; "+
				"upgrade the overlord and its sub-overlords", c.Method)
		}
		if further := policy.ListGuardCalls(c.Method, c.Args); len(further) > 0 {
			return call.Errorf(call.Denied, "this %s also needs the right to call %s, which an overlord on the way to "+
				"this machine has not checked; upgrade the overlord and its sub-overlords", c.Method, further[0].Method)
		}
	}
	return nil
}
