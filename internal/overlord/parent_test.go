package overlord

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/templatetest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// An overlord below that asks as fast as it can keeps neither its parent nor
// another one there from what they need.
func TestOneBelowLeavesRoom(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	low, other := below(t, top, mid, "low"), below(t, top, mid, "other")
	for range 2 * sessiontable.AskBurst {
		if _, err := low.uplink.AskRevoke(t.Context(), session.RevokeArgs{Overlord: "low"}); err == nil {
			t.Fatal("a request without a signature is carried out")
		}
	}
	if err := other.uplink.Renew(t.Context()); err != nil {
		t.Errorf("another one: %v", err)
	}
	if err := mid.uplink.Renew(t.Context()); err != nil {
		t.Errorf("its parent: %v", err)
	}
}

// singleAttempt is a context that leaves Ask no time to repeat a call, but waits for the first answer.
type singleAttempt struct {
	context.Context //nolint:containedctx // It is a context itself.
}

func (singleAttempt) Deadline() (time.Time, bool) { return time.Now().Add(40 * time.Millisecond), true }

func TestReportsLeaveRoomForUrgentRequests(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	isBusy := func(method string) bool {
		return call.CodeOf(mid.uplink.Parent.Agent.Ask(singleAttempt{t.Context()}, method, struct{}{}, nil)) == call.Busy
	}
	wait.Until(t, "reports are limited", func() bool { return isBusy(session.MethodFacts) })
	for _, method := range []string{
		session.MethodRenew, session.MethodRename, session.MethodGrant, session.MethodRevoke, session.MethodLists,
		session.MethodRecover, session.MethodOrders, session.MethodReconnect,
	} {
		if isBusy(method) {
			t.Errorf("%s is refused after many reports", method)
		}
	}
	wait.Until(t, "urgent requests are limited too", func() bool { return isBusy(session.MethodRevoke) })
}

func TestTimeFor(t *testing.T) {
	t.Parallel()
	for ms, want := range map[uint64]time.Duration{
		0: sessiontable.CallTimeout, 1: time.Millisecond, 1000: 980 * time.Millisecond, 30_000: sessiontable.CallTimeout - 20*time.Millisecond, 1 << 60: sessiontable.CallTimeout,
	} {
		if got := requestTimeout(ms); got != want {
			t.Errorf("timeFor(%d) = %s; want %s", ms, got, want)
		}
	}
}

// started runs an overlord until the test ends.
func started(t testing.TB, cfg settings.Config) *Overlord {
	t.Helper()
	o, stop := startedAt(t, cfg, "127.0.0.1:0")
	t.Cleanup(stop)
	return o
}

// startedAt runs an overlord until stop, on a fresh state directory unless cfg names one.
func startedAt(t testing.TB, cfg settings.Config, listen string) (o *Overlord, stop func()) {
	t.Helper()
	if cfg.Listen = listen; cfg.State == "" {
		cfg.State = filepath.Join(t.TempDir(), cfg.Name)
	}
	cfg.Root = t.TempDir()
	if cfg.Parent != "" {
		cfg.Inventory = new(false) // It would scan the real host.
	}
	cfg, err := cfg.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	if o, err = open(templatetest.Use(ctx, t), cfg, &reloads{started: cfg}, log, nil); err != nil {
		cancel()
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		t.Fatal(err)
	}
	sock, err := o.ListenSocket()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(cfg.State, statedir.Address), []byte(ln.Addr().String()), 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- o.run(ctx, ln, sock, nil, nil) }()
	return o, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if err := o.close(); err != nil {
			t.Error(err)
		}
	}
}

func (o *Overlord) address(t testing.TB) string {
	b, err := os.ReadFile(filepath.Join(o.Dir.Path(), statedir.Address))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// below starts an overlord below p, with a token of top.
func below(t testing.TB, top, p *Overlord, name string) *Overlord {
	t.Helper()
	text, _, err := top.Registrar.CreateToken(t.Context(), "local/root", enrol.TokenSpec{Name: name, Role: pki.Overlord})
	if err != nil {
		t.Fatal(err)
	}
	o := started(t, settings.Config{Name: name, Parent: p.address(t), Pin: top.Keys.Pin(), Token: text})
	wait.Until(t, name+" has a session with its parent", func() bool { _, ok := o.Parent.Agent.Connected(); return ok })
	return o
}

// Certificates are renewed over two sessions; what comes is written and used.
func TestRenewSub(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	low := below(t, top, mid, "low")
	for _, o := range []*Overlord{mid, low} {
		since, _ := o.Parent.Agent.Connected()
		if err := os.Remove(filepath.Join(o.Dir.Path(), statedir.TLSCert)); err != nil {
			t.Fatal(err)
		}
		if err := o.uplink.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(o.Dir.Path(), statedir.TLSCert)); err != nil {
			t.Errorf("the renewed certificate is not on the disk: %v", err)
		}
		wait.Until(t, "the agent has another session", func() bool { s, ok := o.Parent.Agent.Connected(); return ok && s.After(since) })
	}
	id := pki.Identity{Role: pki.Overlord, Name: "low"}
	if _, err := top.Registrar.Revoke(t.Context(), "local/root", id, "", "sold"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "low knows that it is revoked", func() bool { _, yes := low.access.Revocations().Revoked(low.Keys.Server.Load().Leaf); return yes })
	wait.Until(t, "low has no session", func() bool { _, ok := low.Parent.Agent.Connected(); return !ok })
	if err := low.uplink.Renew(t.Context()); err == nil {
		t.Error("a revoked overlord renews itself")
	}
}

// The list that came with the certificates is given to the agent before there is a
// life to hang work on.
func TestFirstListIsThereAlready(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	gone := below(t, top, top, "gone")
	if _, err := top.Registrar.Revoke(t.Context(), "local/root", pki.Identity{Role: pki.Overlord, Name: "gone"}, "", "sold"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the list is in force", func() bool { return gone.access.Revocations().Number() == 1 })
	mid := below(t, top, top, "mid")
	if n := mid.access.Revocations().Number(); n != 1 {
		t.Errorf("mid has list %d; want 1", n)
	}
}

// A list that could not be stored is in force all the same, and is stored later.
func TestListIsStoredLater(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	web := grantMachine(t, mid, "web1")
	if _, ok := mid.Fleet.State("web1"); !ok {
		t.Fatal("web1 is not known")
	}
	cert, err := x509.ParseCertificate(web)
	if err != nil {
		t.Fatal(err)
	}
	list := pki.NewRevocations().Add(time.Now(), pki.Revoke(cert, "sold"))
	signed, err := pki.SignRevocations(top.Keys.Root, list)
	if err != nil {
		t.Fatal(err)
	}
	hangs, release := make(chan struct{}), make(chan struct{})
	mid.Storage.StoreStop(nil, func(context.Context, *store.Tx) error {
		close(hangs)
		<-release
		return nil
	})
	<-hangs
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	mid.uplink.Adopt(gone, signed, list)
	if n := mid.access.Revocations().Number(); n != 1 {
		t.Errorf("list %d is in force; want 1", n)
	}
	if _, err := mid.Storage.DB.Revocations(t.Context()); err == nil {
		t.Error("it is stored at once")
	}
	close(release)
	wait.Until(t, "web1 is none of its machines", func() bool { _, ok := mid.Fleet.State("web1"); return !ok })
	row, err := mid.Storage.DB.Revocations(t.Context())
	if err != nil || row.Number != 1 {
		t.Errorf("the store has list %d, %v; want 1", row.Number, err)
	}
}

// grantMachine lets o grant a certificate to a machine.
func grantMachine(t *testing.T, o *Overlord, name string) []byte {
	t.Helper()
	text, _, err := o.Registrar.CreateToken(t.Context(), "local/root", enrol.TokenSpec{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Minion, Name: name}, key)
	if err != nil {
		t.Fatal(err)
	}
	d, err := o.Registrar.Request(t.Context(), enrol.Request{CSR: csr, Role: "minion", Token: text})
	if err != nil {
		t.Fatal(err)
	}
	return d.Chain[0]
}

// A parent that was made anew, with its name and address, knows the overlords below
// it again.
func TestParentMadeAnew(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	token := func(name string, replace bool) string {
		t.Helper()
		text, _, err := top.Registrar.CreateToken(t.Context(), "local/root", enrol.TokenSpec{Name: name, Role: pki.Overlord, Replace: replace})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	mid := settings.Config{Name: "mid", Parent: top.address(t), Pin: top.Keys.Pin(), Token: token("mid", false)}
	first, stop := startedAt(t, mid, freeport.Address(t, "tcp")) // the address stays
	addr := first.address(t)
	low := below(t, top, first, "low")
	web := grantMachine(t, low, "web1")
	stop()
	mid.Token = token("mid", true)
	second, stop := startedAt(t, mid, addr)
	t.Cleanup(stop)
	wait.Until(t, "the new parent is connected", func() bool { _, ok := second.Parent.Agent.Connected(); return ok })
	if _, ok := second.Fleet.State("low"); ok {
		t.Fatal("the new parent knows low already")
	}
	leaf := low.Keys.Server.Load().Leaf
	if err := low.uplink.Rejoin(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "low has a session again", func() bool { _, ok := low.Parent.Agent.Connected(); return ok })
	if !low.Keys.Server.Load().Leaf.Equal(leaf) || low.access.Revocations().Number() != 1 {
		t.Errorf("certificate changed, or list %d; want the same, and list 1", low.access.Revocations().Number())
	}
	cert, err := x509.ParseCertificate(web)
	if err != nil || low.Keys.IssuerOf(cert) == nil {
		t.Errorf("the machines of low are not its own any more: %v", err)
	}
}

// The store has no row of these certificates, and root's schedules outlast the key that has signed them.
func TestSiteCannotHaveTheTopsOwnCertificatesRevoked(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	formerRoot := top.Keys.Operator.Load()
	if err := os.Remove(filepath.Join(top.Dir.Path(), statedir.OperatorCert)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(top.Keys.Renew(time.Now()), top.hosts.StoreIssuers(t.Context())); err != nil {
		t.Fatal(err)
	}

	ca := mid.Keys.Issuing.Load()
	for name, victim := range map[string]*x509.Certificate{
		"the top": top.Keys.Server.Load().Leaf, "root": top.Keys.Operator.Load(), "root's former key": formerRoot,
	} {
		for reason, serial := range map[string]*big.Int{"stolen": big.NewInt(7), pki.Replaced: victim.SerialNumber} {
			leaf, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
				SerialNumber: serial, NotAfter: time.Now().Add(time.Hour),
				URIs: []*url.URL{pki.Identity{Role: pki.Minion, Name: "web1"}.URI()},
			}, ca.Cert, victim.PublicKey, ca.Key)
			if err != nil {
				t.Fatal(err)
			}

			request := pki.RevokeRequest{Overlord: "mid", Leaves: [][]byte{leaf}, Reason: reason}
			_, err = mid.uplink.RevokeRelay()(t.Context(), request)
			if _, isRevoked := top.access.IsRevoked(victim); isRevoked || call.CodeOf(err) != call.Denied {
				t.Errorf("%s, as %s: revoked: %t, %v; want it denied", name, reason, isRevoked, err)
			}
		}
	}
}
