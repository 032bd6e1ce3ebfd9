package service

import (
	"context"
	"encoding/hex"
	"os"

	"dominion/call"
	"dominion/module"
)

// runsAgent reports whether the unit's main process is this agent or its wrapper script.
func (u *unit) runsAgent(ctx context.Context) bool {
	if id := os.Getenv("INVOCATION_ID"); id == "" || id != hex.EncodeToString(get[[]byte](u.props, "InvocationID")) {
		return false
	}
	p, err := u.service(ctx)
	pid := int(get[uint32](p, "MainPID"))
	return err == nil && (pid == os.Getpid() || pid == os.Getppid())
}

// leaveNote asks the next agent to answer the call, and reports whether that worked. If not, as
// on a full disk, this agent answers when the restart has begun.
func (u *unit) leaveNote(env *module.Env) bool {
	return env != nil && env.Keep != nil && env.Keep([]byte(u.name)) == nil
}

// resume answers a restart of the agent's own unit. The note is the unit's name.
func (m machine) resume(ctx context.Context, env *module.Env, note []byte) (any, error) {
	st, err := m.status(ctx, env, Which{Name: string(note)})
	if err != nil {
		return nil, err
	}
	out := Acted{Name: st.Name, Changed: true, Active: st.Active, Sub: st.Sub, Result: st.Result}
	if st.Active == "inactive" || st.Active == "failed" {
		return out, call.Errorf(call.Failed, "restart %s: the unit is %s; the running agent was not started by "+
			"this unit", st.Name, st.Active)
	}
	return out, nil
}
