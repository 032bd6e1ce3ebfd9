package sessiontable

import (
	"dominion/internal/text/errtext"
	"dominion/internal/wire/session"
)

// HasStopped reports whether a machine's agent has ended its last session in order.
func (m *State) HasStopped() bool { return m.Session == nil && m.Reason == errtext.AgentStopped }

// HasVanished reports whether a machine's session has ended without a word from its agent, as after a power cut.
func (m *State) HasVanished() bool {
	return m.Session == nil && (m.Reason == EndReason(session.ErrDead) || m.Reason == EndReason(nil))
}
