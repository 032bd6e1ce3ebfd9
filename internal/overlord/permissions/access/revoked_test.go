package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// withRegistrar returns a host that can record and revoke certificates.
func withRegistrar(t *testing.T) *host {
	t.Helper()
	h := newHost(t)
	var err error
	h.Registrar, err = enrol.New(enrol.Config{
		Store: h.Storage.Enrolment(), RootCert: h.Keys.RootCert, Root: h.Keys.Root, Issuing: h.Keys.Issuing.Load(),
		Overlord: h.Config.Name, Glob: func(string) (func(string) bool, error) { return nil, nil },
	})
	must(t, err)
	return h
}

// sessionOf returns a session with a new machine. It has made only the TLS handshake.
func sessionOf(t *testing.T, ac *Control, name string) *session.Session {
	t.Helper()
	leaf, key := issue(t, ac, "minion/"+name)
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	a, b := net.Pipe()
	defer a.Close()
	server, done := tls.Server(session.Wrap(a, false), session.ServerTLS(opt)), make(chan error, 1)
	go func() { done <- tls.Client(b, session.ClientTLS(opt)).Handshake() }()
	must(t, server.Handshake())
	must(t, <-done)
	s, err := session.New(server, new(session.Options))
	must(t, err)
	return s
}

func TestRevocationsSurviveARestart(t *testing.T) {
	t.Parallel()
	h := withRegistrar(t)
	load := func() error { return h.LoadRevocations(t.Context()) }
	must(t, load())
	cert, _ := issue(t, h.Control, "minion/web1")
	signed, err := pki.SignRevocations(h.Keys.Authority(), listOf(cert))
	must(t, err)
	must(t, h.Storage.Enrolment().Update(t.Context(), func(tx enrol.Tx) error { return tx.PutRevocations(1, signed) }))
	h.faults.Sweep(t, "access.(*Control).LoadRevocations", load)
	if _, revoked := h.IsRevoked(cert); !revoked || h.SignedRevocations() == nil {
		t.Error("the stored list is not in force")
	}
}

func TestUnlistedRevocationIsTriedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := withRegistrar(t)
		h.faults.FailAll("access.(*Control).RelistUnlisted")
		run := func() {
			ctx, stop := context.WithTimeout(t.Context(), relistEvery+time.Second)
			defer stop()
			h.RelistUnlisted(ctx)
		}
		if run(); h.faults.Struck() {
			t.Error("a list is asked for although none lacks anything")
		}
		cert, _ := issue(t, h.Control, "minion/web1")
		h.AddUnlisted(listOf(cert).Entries())
		run()
		h.wantLogged("cannot add the revoked certificates")
	})
}

func TestMachineFallsWithItsIssuingCA(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	s := sessionOf(t, ac, "web1")
	if _, revoked := ac.PeerRevoked(s); revoked {
		t.Error("it is revoked from the start")
	}
	ac.SetRevocations(nil, listOf(ac.Keys.Issuing.Load().Cert))
	if reason, revoked := ac.PeerRevoked(s); !revoked || reason != "lost" {
		t.Errorf("PeerRevoked = %q, %t", reason, revoked)
	}
}

// hungUp is a connection that notes its end.
type hungUp struct {
	net.Conn
	closed bool
}

func (c *hungUp) Close() error { c.closed = true; return nil }

func TestRequestEndsOnlyWhenItsCertificateHasLapsed(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	alice, conn := callerWith(t, ac, "alice"), new(hungUp)
	must(t, within(ac, alice, post(t.Context(), "/", 0), func(r *http.Request) {
		RequestFrom(r.Context()).conn = tls.Server(conn, nil)
		if ac.CutLapsed(t.Context(), alice.Cert.NotAfter); conn.closed {
			t.Error("a request with a valid certificate is cut")
		}
		if ac.CutLapsed(t.Context(), alice.Cert.NotAfter.Add(time.Second)); !conn.closed {
			t.Error("a request outlives its certificate")
		}
	}))
}

func TestSubOverlordBansOnlyMachines(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	ac.Parent = new(core.Parent)
	for identity, want := range map[string]bool{"minion/web1": true, "operator/alice": false} {
		cert, _ := issue(t, ac, identity)
		id, err := pki.IdentityOf(cert)
		must(t, err)
		must(t, ac.Ban(t.Context(), id, "sold"))
		if _, revoked := ac.IsRevoked(cert); revoked != want || len(ac.Returned()) > 0 {
			t.Errorf("%s: revoked is %t, and %v wait for a list", identity, revoked, ac.Returned())
		}
	}
}

func TestCertificateThatARestoreLostIsRecordedAtItsNextUse(t *testing.T) {
	t.Parallel()
	h := withRegistrar(t)
	cert, _ := issue(t, h.Control, "operator/alice")
	wantRecords := func(when string, want int) {
		t.Helper()
		r := post(t.Context(), "/", 0)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
		h.OperatorsOnly(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
		if got := len(h.audited("cert.adopt")); got != want {
			t.Errorf("%s: %d records; want %d", when, got, want)
		}
	}
	wantRecords("without a restore", 0)
	h.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = time.Now() })
	h.faults.FailOnce("access.(*Control).AdoptCert", 0)
	wantRecords("the store fails", 0)
	wantRecords("the next request", 1)
	h.faults.FailAll("access.(*Control).AdoptCert")
	if wantRecords("a later request", 1); h.faults.Struck() {
		t.Error("each request writes to the store")
	}
}

func TestRenewalThatARestoreLostGetsAnAuditRecord(t *testing.T) {
	t.Parallel()
	h := withRegistrar(t)
	first, key := issue(t, h.Control, "minion/web1")
	template := pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: "web1"}, PublicKey: key.Public()}
	renewed, err := h.Keys.Issuing.Load().Sign(template, time.Now())
	must(t, err)
	other, _ := issue(t, h.Control, "minion/web1")

	for i, step := range []struct {
		cert    *x509.Certificate
		records int
	}{{first, 1}, {first, 1}, {other, 1}, {renewed, 2}} {
		must(t, h.Registrar.Adopt(t.Context(), h.Actor(), step.cert))
		if got := len(h.audited("cert.adopt")); got != step.records {
			t.Errorf("step %d: %d records; want %d", i, got, step.records)
		}
	}
}
