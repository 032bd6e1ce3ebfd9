package minion

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"dominion/call"
	oldmodules "dominion/internal/func/funcd/modules"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/identity"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// Embed configures the agent inside an overlord's process. The agent has the overlord's name, key and
// certificate, so it neither enrols nor renews.
type Embed struct {
	Name string // of the overlord; required
	// State is the directory of its journal, log and policy, made with mode 0700. Nothing else may use it.
	// Required.
	State  string
	Parent string // name of the overlord that it keeps a session with; required
	// Addresses holds one host:port for each host of the parent. Required.
	Addresses []string
	Dialer    dial.Dialer
	Trust     *pki.Trust        // with its root; required
	Key       *ecdsa.PrivateKey // of the certificate; required
	// Certificate returns the overlord's own. It is called at each handshake. Required.
	Certificate func() *tls.Certificate
	// OnRevocations is as in agent.Options.
	OnRevocations func(signed []byte, list *pki.RevocationList)
	// OnUnsupported is as in agent.Options.
	OnUnsupported func(context.Context)
	// KeepRoster gets each version of the roster, or nil, and returns the newest serial. It may be nil.
	KeepRoster func(encoded []byte) uint64
	// OnRefused is called when the parent refuses the certificate. It must not block, and may be nil.
	OnRefused     func()
	Host          agent.Host       // answers the parent; required
	Events        events.Feed      // of the machines below; nil: none are passed up
	Fleet         oldmodules.Fleet // for methods with Func's shapes; nil: no machines below
	Confd         Confd            // as in Config
	Terminal      Terminal         // as in Config
	Checks        Checks           // as in Config
	ModulesDir    string           // as in Config, like the next three
	ModulesPush   bool
	ModulesMemory int
	Inventory     *bool
	Root          string       // as in Config
	Version       string       // of the agent; empty: "devel"
	Log           *slog.Logger // nil: silent
}

// Embedded is the agent inside an overlord's process.
type Embedded struct {
	d      *daemon
	parent string

	mu      sync.Mutex
	askedAt time.Time // askedAt is when the parent got the first question that it has not reacted to, or zero.
}

// NewEmbedded opens the agent's state. It has no session until Run.
func NewEmbedded(e Embed) (*Embedded, error) {
	c := Config{
		Name: e.Name, State: e.State, Overlords: e.Addresses, Confd: e.Confd, Terminal: e.Terminal, Version: e.Version,
		ModulesDir: e.ModulesDir, ModulesPush: e.ModulesPush, ModulesMemory: e.ModulesMemory, Checks: e.Checks,
		Inventory: e.Inventory, Root: e.Root,
	}
	s, err := c.check()
	if err != nil {
		return nil, fmt.Errorf("start the overlord's own agent: %w", err)
	}
	s.Dialer = e.Dialer
	d, err := openDaemon(launch{cfg: s, embed: e, log: e.Log})
	if err != nil {
		return nil, fmt.Errorf("start the overlord's own agent: %w", err)
	}
	return &Embedded{d: d, parent: e.Parent}, nil
}

// Close releases the agent's state. Call it after Run.
func (m *Embedded) Close() error { return m.d.close() }

// Run keeps a session with the parent until ctx ends. Then it refuses new calls and waits up to grace for
// running ones.
func (m *Embedded) Run(ctx context.Context, grace time.Duration) error { return m.d.run(ctx, grace) }

// Connected reports whether there is a session with the parent, and since when;
// the time is zero when there is none.
func (m *Embedded) Connected() (since time.Time, ok bool) {
	l := m.d.agent.FindLink(m.parent)
	if l == nil {
		return time.Time{}, false
	}
	return l.Session().Since(), true
}

// Ask calls one of the session's own methods at the parent: see Agent.Ask.
func (m *Embedded) Ask(ctx context.Context, method string, args, result any) error {
	if m.MeasureSilence() == 0 {
		m.setAskedAt(time.Now())
	}
	err := m.d.agent.Ask(ctx, m.parent, method, args, result)
	if ctx.Err() == nil {
		m.setAskedAt(time.Time{})
	}
	return err
}

func (m *Embedded) setAskedAt(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.askedAt = at
}

// MeasureSilence returns how long the parent has sent nothing although it was asked. It is 0 without a session.
func (m *Embedded) MeasureSilence() time.Duration {
	l := m.d.agent.FindLink(m.parent)
	m.mu.Lock()
	defer m.mu.Unlock()
	if l == nil || m.askedAt.IsZero() || l.Session().LastHeard().After(m.askedAt) {
		return 0
	}
	return time.Since(m.askedAt)
}

// Pull makes one call at the parent that is answered with a stream: see
// session.Session.Pull. Without a session the error is call.NoSession.
func (m *Embedded) Pull(ctx context.Context, method string, args []byte, stream string) (io.ReadCloser, error) {
	return m.d.agent.Pull(ctx, m.parent, method, args, stream)
}

// TakeRevocations gives the agent a list that arrived by another route. An older list is not an error.
func (m *Embedded) TakeRevocations(signed []byte) error {
	if _, err := m.d.agent.TakeRevocations(signed); err != nil && call.CodeOf(err) != call.Conflict {
		return err
	}
	return nil
}

// Revocations returns the signed lists that the agent holds.
func (m *Embedded) Revocations() pki.HeldLists { return m.d.agent.HeldLists() }

// Reconnect replaces the current session with one that uses the newest certificate.
func (m *Embedded) Reconnect(ctx context.Context) {
	agent.Find[identity.Keeper](m.d.agent).Reconnect(ctx, m.parent)
}

// Dismiss drops the waiting work of the parent, which has revoked this overlord.
func (m *Embedded) Dismiss(reason string) { m.d.agent.Dismiss(m.parent, reason) }

// Addresses returns where the agent dials the parent now.
func (m *Embedded) Addresses() []string { return m.d.identity.Addresses() }

// TellEvents signals that Embed.Events has new events for the parent.
func (m *Embedded) TellEvents() { events.Tell(m.d.agent) }

// IsBarred reports whether the parent has cancelled an order before sending it.
func (m *Embedded) IsBarred(job call.JobID) bool { return m.d.agent.IsBarred(m.parent, job) }
