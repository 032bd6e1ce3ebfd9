package minion

import (
	"context"

	"dominion/module"
)

// MethodExplain puts an operator's Explanation on the machine's own log. The machine checks the order by its policy and
// its roster, so an overlord cannot excuse its own records.
const MethodExplain = "agent.explain"

// Explanation is the input and the output of MethodExplain. It says that the machine has forgotten its answers in some
// records of the overlord's log. The machine's record has the digest of this output, so its encoding must not change.
type Explanation struct {
	First int64  `json:"first" doc:"index of the first record of the overlord's audit log" required:"true" min:"0"`
	Size  int64  `json:"size" doc:"size of the overlord's audit log, in records, when the operator compared it with the machine's log" required:"true" min:"1"`
	Root  string `json:"root" doc:"the Merkle root of the overlord's audit log at that size, in hexadecimal" required:"true"`
}

func declareExplain() module.Method {
	repeat := func(_ context.Context, _ *module.Env, in Explanation) (Explanation, error) { return in, nil }
	return module.Func("explain", "Records that the machine was reverted to a snapshot; see dominion audit explain.",
		module.Change, repeat, module.MethodOptions{})
}
