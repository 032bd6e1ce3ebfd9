package minion

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"os"
	"testing"

	"dominion/call"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
)

// embedding returns the options of an agent in a sub-overlord, whose parent is at addr.
func embedding(t *testing.T, f *Fleet, addr string) Embed {
	c, cert := configIn(t, f), f.Minion(t, "web1") // The tests' overlord takes only machines' certificates.
	return Embed{
		Name: "web1", State: c.State, Parent: "dc1", Addresses: []string{addr}, Trust: f.Trust, Host: newAttentive(),
		Key: cert.PrivateKey.(*ecdsa.PrivateKey), Certificate: func() *tls.Certificate { return &cert },
		Confd: c.Confd, ModulesDir: c.ModulesDir, Root: t.TempDir(),
	}
}

func newEmbedded(t *testing.T, e Embed) *Embedded {
	m := Must[*Embedded](t)(NewEmbedded(e))
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func TestEmbeddedAgentNeedsAStateOfItsOwn(t *testing.T) {
	t.Parallel()
	e := embedding(t, NewFleet(t), DeadEnd(t))
	newEmbedded(t, e)
	if _, err := NewEmbedded(e); !errors.Is(err, pki.ErrLocked) {
		t.Errorf("a second agent: %v; want ErrLocked", err)
	}
	WantNil(t, os.Chmod(e.State, 0o755))
	_, err := NewEmbedded(e)
	WantError(t, err, "other users")
	e.ModulesMemory = -1
	_, err = NewEmbedded(e)
	WantError(t, err, "modules_memory_mb")
}

// attentive is a Host that counts its sessions.
type attentive struct {
	agent.Host
	opened chan struct{}
}

func newAttentive() attentive { return attentive{opened: make(chan struct{}, 8)} }

func (attentive) Routes() []session.Route {
	accept := func(context.Context, *session.Session, []byte) error { return nil }
	return []session.Route{
		session.HandleReport(session.MethodRules, accept), session.HandleReport(session.MethodSchedules, accept),
	}
}

func (attentive) Attach(context.Context, session.AttachArgs, func() (*session.Duplex, error)) error {
	return errors.ErrUnsupported
}

func (attentive) ExpectOrders([]call.JobID, bool) {}

func (h attentive) Opened() { h.opened <- struct{}{} }

func TestEmbeddedAgentPassesItsParentsCallsToTheHost(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f)
	NewDesk(o, session.MethodBlob, call.Errorf(call.Denied, "no"))
	e, host := embedding(t, f, o.Listen().Addr), newAttentive()
	e.Host = host
	m := newEmbedded(t, e)
	pull := func() error {
		_, err := m.Pull(t.Context(), session.MethodBlob, nil, session.BlobStream)
		return err
	}
	WantErrorCode(t, pull(), call.NoSession)
	if _, ok := m.Connected(); ok {
		t.Error("it is connected before it runs")
	}
	Background(t, func(ctx context.Context) { _ = m.Run(ctx, 0) })
	p := o.Peer()
	<-host.opened
	if _, ok := m.Connected(); !ok {
		t.Error("it is not connected")
	}
	WantErrorCode(t, pull(), call.Denied)
	Must[[]byte](t)(p.Own(session.MethodRules, []byte("for the host")))
	Must[[]byte](t)(p.Own(session.MethodSchedules, []byte("for the host")))
	_, err := p.Own(session.MethodAttach, []byte("{}"))
	WantError(t, err, errors.ErrUnsupported.Error())
}

func TestEmbeddedAgentStopsWorkWhenItsOverlordIsRevoked(t *testing.T) {
	t.Parallel()
	f, told := NewFleet(t), uint64(0)
	e := embedding(t, f, DeadEnd(t))
	e.OnRevocations = func(_ []byte, l *pki.RevocationList) { told = l.Number() }
	m := newEmbedded(t, e)
	WantErrorCode(t, m.TakeRevocations([]byte("noise")), call.Invalid)
	WantNil(t, m.TakeRevocations(f.Revoking(t, 2, e.Certificate().Leaf)))
	WantNil(t, m.TakeRevocations(f.Revoking(t, 1)))
	WantErrorCode(t, m.d.agent.MayRun("dc1", f.Alice.Cert, roster.Claim{}, policy.Request{
		Who: policy.Subject{Name: "alice"}, Calls: policy.CallsOf("test.ping"),
	}), call.Revoked)
	if told != 2 {
		t.Errorf("the host was told of list %d; want 2", told)
	}
	m.Dismiss("stolen")
	var opt agent.Options
	m.d.identity.Identify(&opt)
	if got, err := opt.StreamCertificate("dc1"); err != nil || got != e.Certificate() {
		t.Errorf("streams do not show the overlord's certificate: %v", err)
	}
}
