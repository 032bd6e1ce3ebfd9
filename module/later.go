package module

import (
	"context"
	"errors"

	"dominion/call"
)

// ErrLater is returned by a method whose call finishes only after the agent restarts, such as a reboot.
// The method first saves a note with Env.Keep. After the restart, MethodOptions.Resume produces the
// answer. Until then the call is neither answered nor running.
var ErrLater = errors.New("the call will finish after the agent has restarted")

// MaxNote limits the note passed to Env.Keep, in bytes.
const MaxNote = 4 << 10

// Resumes reports whether a call of the method can finish after an agent restart.
func (m Method) Resumes() bool { return m.options.Resume != nil }

// Resume returns the answer of a call that returned ErrLater, in the same form as Run. ErrLater again
// means that the answer is still pending.
func (m Method) Resume(ctx context.Context, env *Env, note []byte) (output []byte, err error) {
	if m.options.Resume == nil {
		return nil, call.Errorf(call.Internal, "%s cannot be resumed after a restart", m.name)
	}
	if env == nil {
		env = &Env{}
	}
	resumed := m
	resumed.run = func(ctx context.Context, env *Env, _ any) (any, bool, error) {
		out, err := m.options.Resume(ctx, env, note)
		return out, out == nil, err
	}
	return resumed.answer(ctx, env, nil)
}
