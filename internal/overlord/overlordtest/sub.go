package overlordtest

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// SaveFiles returns some of an overlord's state, to be put back later.
func SaveFiles(t *testing.T, f *fleettest.Fleet, names ...string) (putBack func()) {
	t.Helper()
	saved := make(map[string][]byte)
	for _, n := range names {
		b, err := os.ReadFile(filepath.Join(f.State, n))
		if err != nil {
			t.Fatal(err)
		}
		saved[n] = b
	}
	return func() {
		t.Helper()
		for n, b := range saved {
			if err := os.WriteFile(filepath.Join(f.State, n), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range []string{"store.db-wal", "store.db-shm"} {
			_ = os.Remove(filepath.Join(f.State, n)) // there is none after an orderly end
		}
	}
}

// StartSub starts an overlord below f.
func StartSub(t *testing.T, f *fleettest.Fleet, name string) *fleettest.Fleet {
	t.Helper()
	resp, err := f.Conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: name, Role: "overlord"})
	if err != nil {
		t.Fatal(err)
	}
	return fleettest.Start(t, settings.Config{
		State: filepath.Join(t.TempDir(), name), Name: name, Parent: f.Address, Pin: f.Pin, Token: resp.Token,
	})
}

// Pose returns a session with f for whoever holds the keys of a sub-overlord of it
// that has been stopped.
func Pose(t *testing.T, f, sub *fleettest.Fleet) *session.Session {
	t.Helper()
	return PoseAs(t, f, sub, new(FakeMinion))
}

// PoseAs is Pose with a handler that answers what f asks.
func PoseAs(t *testing.T, f, sub *fleettest.Fleet, h session.Handler) *session.Session {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(sub.State, "tls.crt"))
	if err != nil {
		t.Fatal(err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		t.Fatal(err)
	}
	return dialAs(t, f, tls.Certificate{Certificate: [][]byte{certs[0].Raw}, PrivateKey: ReadKey(t, sub, "tls.key"), Leaf: certs[0]}, h)
}

func dialAs(t *testing.T, f *fleettest.Fleet, cert tls.Certificate, h session.Handler) *session.Session {
	t.Helper()
	conn, err := session.Dial(t.Context(), f.Address, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return &cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}))
	if err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	s, err := session.New(conn, &session.Options{
		Handler: h, Hello: sessiontest.Greet, Ready: func(*session.Session) { close(ready) },
	})
	if err != nil {
		t.Fatal(err)
	}
	over := make(chan error, 1)
	go func() { over <- s.Serve(t.Context()) }()
	t.Cleanup(func() {
		s.Close(call.OK, "the test ends")
		<-over
	})
	select {
	case <-ready:
	case <-time.After(wait.Patience):
		t.Fatal("no session")
	}
	return s
}
