//go:build system

package overlordtest_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// The keys of an overlord are for its own hosts: whoever has a token of its name, once, and
// whoever has its certificate.
func TestKeysAreForHosts(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: pgtest.New(t).Database(), Autosign: []settings.AutosignRule{{Names: "*"}}})
	own := tokenFor(t, f, "overlord", "dc1")
	machine, err := tls.LoadX509KeyPair(filepath.Join(f.State, "operator.crt"), filepath.Join(f.State, "operator.key"))
	if err != nil {
		t.Fatal(err)
	}
	host, err := tls.LoadX509KeyPair(filepath.Join(f.State, "tls.crt"), filepath.Join(f.State, "tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, method, token string
		cert                *tls.Certificate
		status              int
		says                string
	}{
		{"no token", http.MethodPost, "", nil, 403, "a token is required"},
		{"an unknown token", http.MethodPost, strings.Repeat("ab", 32), nil, 403, "token"},
		{"a machine's token", http.MethodPost, tokenFor(t, f, "minion", "dc1"), nil, 403, "token"},
		{"another overlord's token", http.MethodPost, tokenFor(t, f, "overlord", "dc2"), nil, 403, "token"},
		{"GET", http.MethodGet, own, nil, 403, "token"},
		{"an operator", http.MethodPost, own, &machine, 403, "operator/root is not a host of overlord/dc1"},
		{"its token", http.MethodPost, own, nil, 200, `"log.key":`},
		{"its token again", http.MethodPost, own, nil, 403, "token"},
		{"its own certificate", http.MethodPost, "", &host, 200, `"ca/issuing.key":`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status, body := keysOf(t, f, tt.method, tt.token, tt.cert)
			if status != tt.status || !strings.Contains(body, tt.says) {
				t.Errorf("status %d, %.300q; want %d and %q", status, body, tt.status, tt.says)
			}
			if strings.Contains(body, "ca/root.key") || strings.Contains(body, "operator.key") {
				t.Error("it gives a key that is no host's business")
			}
		})
	}
}

// Joining refuses what it could not undo.
func TestJoinRefused(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: pgtest.New(t).Database()})
	other, err := pki.NewRoot(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		change func(c *settings.Config)
		want   string
	}{
		{"a wrong pin", func(c *settings.Config) { c.Pin = pki.Pin(other.Cert) }, "join "},
		{"a wrong token", func(c *settings.Config) { c.Token = strings.Repeat("ab", 32) }, "token"},
		{"no token", func(c *settings.Config) { c.Token = "" }, "a token is required"},
		{"no store", func(c *settings.Config) { c.Store = "" }, "the hosts must share one store"},
		{"a parent", func(c *settings.Config) { c.Parent = f.Address }, "a sub-overlord cannot have standby hosts"},
		{
			"a directory that was used",
			func(c *settings.Config) { c.State = f.State + "/../used" }, "already contains an overlord",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cfg := another(t, f, "postgres://nobody@127.0.0.1:1/none")
			if tt.change(&cfg); strings.HasSuffix(cfg.State, "used") {
				dir, err := pki.OpenDir(cfg.State)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := dir.LoadOrCreateKey("tls.key"); err != nil {
					t.Fatal(err)
				}
				dir.Close()
			}
			if err := overlord.Run(t.Context(), cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Run = %v; want %q", err, tt.want)
			}
		})
	}
}

// another is a further host of the overlord dc1.
func another(t *testing.T, f *fleettest.Fleet, store string) settings.Config {
	t.Helper()
	return settings.Config{
		State: filepath.Join(t.TempDir(), "state"), Listen: "127.0.0.1:0", Name: "dc1", Store: store,
		Join: f.Address, Pin: f.Pin, Token: tokenFor(t, f, "overlord", "dc1"),
	}
}

// standBy starts another host, and gives its address once it stands by. end stops it.
func standBy(t *testing.T, cfg settings.Config) (address string, end func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	over := make(chan error, 1)
	go func() { over <- overlord.Run(ctx, cfg, slog.New(slog.DiscardHandler)) }()
	wait.Until(t, "the other host stands by", func() bool {
		b, err := os.ReadFile(filepath.Join(cfg.State, "address"))
		address = strings.TrimSpace(string(b))
		return err == nil && address != ""
	})
	return address, func() {
		t.Helper()
		if stop(); <-over != nil {
			t.Error("it does not end in order")
		}
	}
}

// parked is what a host that stands by makes of a machine that wants to wait there.
func parked(t *testing.T, address, certFile, keyFile string) <-chan error {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := session.Dial(t.Context(), address, session.ParkTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return &cert, nil }, Verify: func(tls.ConnectionState) error { return nil },
	}, true))
	if err != nil {
		t.Fatal(err)
	}
	waits := make(chan error, 1)
	go func() { waits <- session.Await(t.Context(), conn) }()
	return waits
}

// statusOf asks the host with a state directory.
func statusOf(t *testing.T, state string) (*apipb.StatusResponse, error) {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Endpoint{State: state})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	st, err := c.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	return st, nil
}

// Machines that waited have their sessions before the first question is answered: an order
// that is given at once reaches them.
func TestMachinesBeforeOrders(t *testing.T) {
	t.Parallel()
	store := pgtest.New(t).Database()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store, Autosign: []settings.AutosignRule{{Names: "m*"}}})
	cfg := another(t, f, store)
	address, end := standBy(t, cfg)
	defer end()
	const n = 5
	for i := range n {
		f.Enrol(fmt.Sprintf("m%d", i), minion.Config{Overlords: []string{f.Address, address}})
	}
	wait.Until(t, "all are ready", func() bool {
		_, err := statusOf(t, cfg.State)
		return strings.Contains(err.Error(), fmt.Sprintf("with %d machines ready", n))
	})
	f.Down()
	var st *apipb.StatusResponse
	wait.Until(t, "the other answers", func() (ok bool) {
		var err error
		st, err = statusOf(t, cfg.State)
		return err == nil
	})
	if st.Connected != n {
		t.Errorf("%d machines are connected when it answers first; want %d", st.Connected, n)
	}
}

// At a host that stands by machines of its overlord wait, and nobody else does; who asks at
// its port does not hear of the store, or of the machines. It ends when it is told to, and so
// does the waiting of a machine.
func TestStandbyEnds(t *testing.T) {
	t.Parallel()
	store := pgtest.New(t).Database()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store, Autosign: []settings.AutosignRule{{Names: "m*"}}})
	m := f.Enrol("m01", minion.Config{})
	f.Await(1)
	cfg := another(t, f, store)
	address, end := standBy(t, cfg)
	waits := parked(t, address, filepath.Join(m.State, "certs/dc1.crt"), filepath.Join(m.State, "minion.key"))
	wait.Until(t, "one machine is ready", func() bool {
		_, err := statusOf(t, cfg.State)
		return strings.Contains(err.Error(), "with 1 machines ready to fail over: another overlord uses the store")
	})
	select {
	case err := <-parked(t, address, filepath.Join(f.State, "operator.crt"), filepath.Join(f.State, "operator.key")):
		if err == nil {
			t.Error("an operator was told that the host is active")
		}
	case <-time.After(wait.Patience):
		t.Error("who is no machine may wait, too")
	}
	asks := minion.Config{State: filepath.Join(t.TempDir(), "m02"), Name: "m02", Pin: f.Pin, ModulesDir: t.TempDir()}
	for _, asks.Overlords = range [][]string{{f.Address}, {f.Address, address}} {
		ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
		if err := minion.Enrol(ctx, asks, nil); err != nil {
			t.Errorf("to enrol with %q: %v", asks.Overlords, err)
		}
		stop()
	}
	f.Address = address
	if status, body := keysOf(t, f, http.MethodPost, "", nil); status != 503 || !strings.Contains(body, "stands by") || strings.Contains(body, "machines") || strings.Contains(body, "store") {
		t.Errorf("a stranger gets status %d, %q", status, body)
	}
	end()
	if err := <-waits; err == nil {
		t.Error("the machine was told that the host is active")
	}
}

// The first host, which had nobody to wait for when it began, stands by once another has taken over.
func TestFirstHostMakesWay(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	store := server.Database()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store})
	ready := make(chan string, 1)
	cfg := another(t, f, store)
	cfg.Ready = func(address string) { ready <- address }
	_, end := standBy(t, cfg)
	for taken := false; !taken; { // the first one may be quicker
		server.SQL("postgres", "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'")
		select {
		case <-ready:
			taken = true
		case <-time.After(5 * time.Second):
		}
	}
	f.Until("the first host stands by", func() bool {
		_, err := f.Conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
		return err != nil && strings.Contains(err.Error(), "stands by")
	})
	end()
}

// An overlord that never had the store is not one of its hosts, and does not wait to take it over.
func TestStrangerDoesNotStandBy(t *testing.T) {
	t.Parallel()
	store := pgtest.New(t).Database()
	fleettest.Start(t, settings.Config{Name: "dc1", Store: store})
	cfg := settings.Config{State: filepath.Join(t.TempDir(), "state"), Listen: "127.0.0.1:0", Name: "dc1", Store: store}
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	if err := overlord.Run(ctx, cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "use --join to add this host") {
		t.Errorf("Run = %v", err)
	}
}

// When the first host is lost for good, the root's key from its back-up makes another one the first.
func TestRootRestored(t *testing.T) {
	t.Parallel()
	store := pgtest.New(t).Database()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store})
	cfg := another(t, f, store)
	_, end := standBy(t, cfg)
	end()
	f.Down()
	second := fleettest.Start(t, cfg) // it takes over
	grant := func() error {
		_, err := second.Conn.Admin.AddOperator(t.Context(), &apipb.AddOperatorRequest{Name: "alice"})
		return err
	}
	if err := grant(); err == nil || !strings.Contains(err.Error(), "root key is on the host that this one joined") {
		t.Errorf("without the root's key a token for an operator gives %v", err)
	}
	second.Down()
	b, err := os.ReadFile(filepath.Join(f.State, "ca/root.key"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(cfg.State, "ca/root.key"), b, 0o600); err != nil {
		t.Fatal(err)
	}
	second.Up()
	if err := grant(); err != nil {
		t.Errorf("with the root's key restored: %v", err)
	}
	second.Down()
	f.Up() // so that both can end
	f.Down()
	second.Up()
}

// A host without the root's key cannot explain a log that was restored, and says who can.
func TestRecoverWithoutRoot(t *testing.T) {
	t.Parallel()
	store := pgtest.New(t).Database()
	f := fleettest.Start(t, settings.Config{Name: "dc1", Store: store})
	cfg := another(t, f, store)
	_, end := standBy(t, cfg)
	end()
	f.Down()
	if err := os.Remove(filepath.Join(cfg.State, "checkpoint")); err != nil {
		t.Fatal(err)
	}
	second := fleettest.Start(t, cfg)
	_, err := second.Conn.Audit.Recover(t.Context(), &apipb.AuditRecoverRequest{Confirm: true})
	if err == nil || !strings.Contains(err.Error(), "root key is on the host that this one joined") {
		t.Errorf("Recover without the root's key = %v", err)
	}
}
