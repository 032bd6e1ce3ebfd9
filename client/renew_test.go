package client_test

import (
	"crypto/x509"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// aged is an overlord that looks at the certificates of requests by a clock of its own.
type aged struct {
	*fakeOverlord
	t    *testing.T
	dir  string // of contexts
	addr string

	mu   sync.Mutex
	time time.Time
	seen []*x509.Certificate // of the requests, in their order
}

func newAged(t *testing.T) *aged {
	a := &aged{fakeOverlord: newFake(t, "web1"), t: t, dir: contexts(t), time: time.Now()}
	a.now = a.time
	a.front = func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a.mu.Lock()
			leaf, now := r.TLS.PeerCertificates[0], a.time
			a.seen = append(a.seen, leaf)
			a.mu.Unlock()
			if now.After(leaf.NotAfter) {
				http.Error(w, "expired", http.StatusForbidden)
				return
			}
			h.ServeHTTP(w, r)
		})
	}
	a.addr = a.tls(t, a.overlord2(t))
	a.login(t, a.dir, "lab", a.addr, a.time)
	return a
}

func (a *aged) clock() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.time
}

func (a *aged) pass(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.time = a.time.Add(d)
	a.now = a.time
}

func (a *aged) dial() *client.Conn {
	a.t.Helper()
	conn, err := client.Dial(a.t.Context(), client.Endpoint{Contexts: a.dir, Context: "lab"})
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() { conn.Close() })
	conn.Clock(a.clock)
	return conn
}

func (a *aged) ask(conn *client.Conn) {
	a.t.Helper()
	if _, err := conn.Fleet.Status(a.t.Context(), &apipb.StatusRequest{}); err != nil {
		a.t.Fatal(err)
	}
}

// follow reads a stream that says something now and never ends by itself.
func (a *aged) follow(conn *client.Conn) {
	a.t.Helper()
	a.ping = func(_ *apipb.PingRequest, send func(*apipb.PingEvent) error) error {
		if err := send(&apipb.PingEvent{}); err != nil {
			return err
		}
		<-a.t.Context().Done()
		return nil
	}
	stream, err := conn.Fleet.Ping(a.t.Context(), &apipb.PingRequest{})
	if err != nil || !stream.Receive() {
		a.t.Fatal("no stream", err)
	}
}

const day = 24 * time.Hour

// A program that keeps one connection for a year is never refused, whatever it reads
// meanwhile, and signs with a certificate that is valid.
func TestRenewalWhileConnected(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	a.follow(conn)
	for range 17 {
		a.pass(21 * day)
		a.ask(conn)
	}
	if a.renewed != 17 {
		t.Errorf("renewed %d times; want 17", a.renewed)
	}
	c, err := conn.Target("web1", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	job, err := c.Call(t.Context(), "test.ping", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer job.Close()
	if cert, err := x509.ParseCertificate(a.calls[0].GetOperatorCert()); err != nil || cert.NotAfter.Before(a.clock()) {
		t.Errorf("the order's certificate ends on %v, %v; it is %v", cert.NotAfter, err, a.clock())
	}
}

func TestLoginInDailyUseSurvivesAHoliday(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	for workdays := range 21 {
		for range workdays {
			a.pass(day)
			a.ask(conn)
		}
		a.pass(24 * day) // Three weeks reach from a Friday to a Monday.
		a.ask(conn)
	}
}

// With nothing but a stream the certificate is looked at, too.
func TestRenewalBesideAStream(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	a.follow(conn)
	for range 3 {
		a.pass(21 * day)
		if err := conn.Look(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if a.renewed != 3 {
		t.Errorf("renewed %d times; want 3", a.renewed)
	}
	a.pass(9 * day)
	a.ask(conn)
}

// Of several processes with one context one renews the certificate, and the others take it.
func TestRenewalByAnotherProcess(t *testing.T) {
	a := newAged(t)
	one, other, asleep := a.dial(), a.dial(), a.dial()
	for range 2 {
		a.pass(21 * day)
		a.ask(one)
		a.ask(other)
	}
	if a.renewed != 2 {
		t.Errorf("renewed %d times; want 2", a.renewed)
	}
	a.ask(asleep) // its own certificate ended on day 30
	if last := a.seen[len(a.seen)-1]; last.NotAfter.Before(a.clock()) {
		t.Error("it shows a certificate that ended")
	}
}

// Somebody logs in again while a program has the old key: its renewals leave the new login
// alone, and it takes that.
func TestRenewalLeavesANewLogin(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	old := a.login
	a.pass(21 * day)
	a.renewing = func() { old(t, a.dir, "lab", a.addr, a.clock().Add(-25*day)) } // due as well, so that it is not taken instead
	a.ask(conn)
	a.renewing = nil
	again := a.dial() // key and certificate fit
	a.ask(again)
	a.pass(5 * day)
	a.ask(again)
}

// Whoever slept too long is told what to do.
func TestRenewalTooLate(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	a.pass(31 * day)
	_, err := conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if call.CodeOf(err) != call.Denied || !strings.Contains(err.Error(), "dominion operator add alice") {
		t.Errorf("asked with a certificate that ended: %v", err)
	}
	a.login(t, a.dir, "lab", a.addr, a.clock()) // in another terminal
	a.ask(conn)
}

// A certificate that the overlord's clock makes wrong is not taken: the one at hand is good.
func TestRenewalByAWrongClock(t *testing.T) {
	for _, wrong := range []time.Duration{5 * day, -25 * day} {
		a := newAged(t)
		conn := a.dial()
		a.pass(21 * day)
		a.mu.Lock()
		a.now = a.time.Add(wrong)
		a.mu.Unlock()
		for range 3 {
			a.ask(conn)
		}
		if a.renewed != 1 || conn.Warning() == "" {
			t.Errorf("%s wrong: renewed %d times, and the warning is %q; want one try and a warning", wrong, a.renewed, conn.Warning())
		}
		a.pass(time.Hour)
		a.ask(conn)
		if leaf := a.seen[len(a.seen)-1]; a.renewed != 2 || pki.Due(leaf, a.clock()) || conn.Warning() != "" {
			t.Errorf("%s wrong before: renewed %d times, valid from %s until %s, warning %q; want a fresh one", wrong, a.renewed, leaf.NotBefore, leaf.NotAfter, conn.Warning())
		}
	}
}

// While the certificate cannot be renewed it is tried again every ten minutes, and not with
// each question.
func TestRenewalTriedAgain(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	tries := 0
	a.renewing = func() { tries++ }
	a.pass(21 * day)
	a.now = time.Time{} // the root's key is away
	for range 5 {
		a.ask(conn)
	}
	if tries != 1 || conn.Warning() == "" {
		t.Errorf("tried %d times, and the warning is %q; want one try and a warning", tries, conn.Warning())
	}
	a.pass(11 * time.Minute)
	a.ask(conn)
	if a.renewed != 1 || conn.Warning() != "" {
		t.Errorf("renewed %d times, and the warning is %q; want it renewed", a.renewed, conn.Warning())
	}
}

// The renewed certificate is on the disk.
func TestRenewalIsKept(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	a.pass(21 * day)
	a.ask(conn)
	conn.Close()
	d, err := pki.OpenDir(filepath.Join(a.dir, "lab"))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	b, err := d.ReadFile("cert.pem")
	if err != nil {
		t.Fatal(err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil || certs[0].NotAfter.Before(a.clock().Add(29*day)) {
		t.Errorf("on the disk is %v, %v", certs, err)
	}
}

// An order does not wait longer than the certificate that signed it is valid: machines would
// refuse it.
func TestWaitOutlivesCertificate(t *testing.T) {
	f := newFake(t, "web1")
	addr, dir := f.tls(t, f.overlord2(t)), contexts(t)
	f.login(t, dir, "lab", addr, time.Now().Add(-28*day)) // and the root's key is away
	for _, tt := range []struct {
		wait time.Duration
		ok   bool
	}{{0, true}, {day, true}, {3 * day, false}} {
		opt := client.Options{Endpoint: client.Endpoint{Contexts: dir}, Wait: tt.wait}
		c, err := client.New(withoutHost(t), "web1", opt)
		if err != nil {
			t.Fatal(err)
		}
		job, err := c.Call(t.Context(), "test.ping", nil)
		if (err == nil) != tt.ok {
			t.Errorf("an order that waits for %s: %v; want it sent: %v", tt.wait, err, tt.ok)
		}
		if err == nil {
			job.Close()
		}
		c.Close()
	}
}

func TestRenewalWhileSchemasAreRead(t *testing.T) {
	a := newAged(t)
	conn := a.dial()
	a.pass(21 * day)
	done := make(chan error, 1)
	go func() { _, err := conn.Schemas(t.Context()); done <- err }()
	wait.Until(t, "Schemas returns", func() bool { return len(done) > 0 })
	if err := <-done; err != nil || a.renewed != 1 {
		t.Errorf("Schemas: %v, after %d renewals; want one", err, a.renewed)
	}
}
