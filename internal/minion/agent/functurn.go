package agent

import (
	"cmp"
	"context"

	"dominion/internal/sys/turn"
)

// EnterFuncCall is turn.Table.Enter for a call on the Func face. A maintenance that begins while the call waits for a
// lock refuses it.
func (a *Agent) EnterFuncCall(ctx context.Context, c *turn.Call) context.Context {
	checkRights := c.MayGoOn
	c.MayGoOn = func() error { return cmp.Or(checkRights(), a.CheckMaintenance(a.now())) }
	return a.workers.turns.Enter(ctx, c)
}
