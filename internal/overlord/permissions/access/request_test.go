package access

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func callerWith(t *testing.T, ac *Control, name string) caller.Caller {
	t.Helper()
	cert, _ := issue(t, ac, "operator/"+name)
	return caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}, Cert: cert}
}

func post(ctx context.Context, path string, size int) *http.Request {
	return httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(make([]byte, size)))
}

// within runs f while a request of c is open.
func within(ac *Control, c caller.Caller, r *http.Request, f func(r *http.Request)) error {
	h := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { f(r) })
	return ac.serveShare(h, httptest.NewRecorder(), r, c)
}

func nothing(*http.Request) {}

func TestLimitedOperatorIsRefusedOtherRoutes(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	ci := callerWith(t, h.Control, policy.LimitedName("ci", "test.ping"))
	for path, want := range map[string]int{
		apipbconnect.FleetServiceCallProcedure:        http.StatusNoContent,
		apipbconnect.AdminServiceCreateTokenProcedure: http.StatusForbidden,
	} {
		w, r := httptest.NewRecorder(), post(t.Context(), path, 0)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{ci.Cert}}
		served := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
		if h.OperatorsOnly(served).ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s: status %d; want %d", path, w.Code, want)
		}
	}
	if got := h.audited("denied"); len(got) != 1 {
		t.Errorf("the refusal is audited as %q", got)
	}
	h.OperatorsOnly(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), post(t.Context(), "/", 0))
	h.wantLogged("request refused")
}

func TestCallerNeedsAValidCertificateOfThisFleet(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	lost, foreign := callerWith(t, ac, "alice").Cert, callerWith(t, opened(t), "alice").Cert
	ac.SetRevocations(nil, listOf(lost))
	r := post(t.Context(), "/", 0)
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{lost}}
	_, err := ac.callerOf(r)
	wantCode(t, "a revoked operator", err, call.Revoked)
	_, err = ac.verify([]*x509.Certificate{foreign})
	wantCode(t, "an operator of another fleet", err, call.Denied)
}

func TestRevocationEndsOpenRequestsAndThoseThatJustBegin(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	alice := callerWith(t, ac, "alice")
	must(t, within(ac, alice, post(t.Context(), "/", 0), func(r *http.Request) {
		ac.SetRevocations(nil, listOf(alice.Cert))
		ac.CutRevokedRequests()
		serve := func(ctx context.Context, _ connect.StreamingHandlerConn) error { return ctx.Err() }
		stream := ShareInterceptor{}.WrapStreamingHandler(serve)
		wantCode(t, "an open stream", stream(r.Context(), nil), call.Revoked)
	}))
	wantCode(t, "one that just begins", within(ac, alice, post(t.Context(), "/", 0), nothing), call.Revoked)
}

func TestOperatorIsPacedOnlyAfterTheOrderOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ac := opened(t)
		alice := callerWith(t, ac, "alice")
		// flood returns how long more requests than the burst take.
		flood := func() time.Duration {
			began := time.Now()
			for range ac.Shares.of["alice"].requests.Burst() + 1 {
				must(t, within(ac, alice, post(t.Context(), "/", 0), nothing))
			}
			return time.Since(began)
		}
		must(t, within(ac, alice, post(t.Context(), "/", 0), func(*http.Request) {
			ac.Shares.NoteOrder("bob")
			ac.Shares.NoteOrder("alice")
			ac.Shares.NoteOrder("alice")
			if took := flood(); took > 0 {
				t.Errorf("two requests at a time waited for %s", took)
			}
			must(t, within(ac, alice, post(t.Context(), "/", 0), func(*http.Request) {
				if flood() == 0 {
					t.Error("three requests at a time are not paced")
				}
				ctx, leave := context.WithCancel(t.Context())
				if leave(); within(ac, alice, post(ctx, "/", 0), nothing) == nil {
					t.Error("a request is served although its caller has not waited")
				}
				if time.Sleep(paceFor); flood() > 0 {
					t.Error("requests are paced long after the order")
				}
			}))
		}))
	})
}

func TestLargeRequestsShareTheOperatorsMemory(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	alice := callerWith(t, ac, "alice")
	packed := func() *http.Request { return post(t.Context(), "/?compression=gzip", 0) }
	read := func(path string, size int) (err error) {
		stream := ShareInterceptor{}.WrapStreamingHandler
		must(t, within(ac, alice, post(t.Context(), path, size), func(r *http.Request) {
			err = stream(func(context.Context, connect.StreamingHandlerConn) error {
				_, err := io.Copy(io.Discard, r.Body)
				return err
			})(r.Context(), nil)
		}))
		return err
	}
	must(t, within(ac, alice, packed(), func(*http.Request) {
		must(t, within(ac, alice, packed(), func(*http.Request) {
			wantCode(t, "a third compressed request", within(ac, alice, packed(), nothing), call.Busy)
			wantCode(t, "a large request", read("/", freeBytes+1), call.Busy)
			wantCode(t, "a small request", read("/", freeBytes), call.OK)
			wantCode(t, "an upload", read(serving.PathFiles+"uploads/1", freeBytes+1), call.OK)
		}))
	}))
	wantCode(t, "when the others have ended", read("/", freeBytes+1), call.OK)
}

// deadlines notes whether each read deadline of a request was set or cleared.
type deadlines struct {
	http.ResponseWriter
	set []bool
}

func (d *deadlines) SetReadDeadline(at time.Time) error {
	d.set = append(d.set, !at.IsZero())
	return nil
}

func TestOnlyTheReadOfARequestHasADeadline(t *testing.T) {
	t.Parallel()
	w := new(deadlines)
	body := &sharedBody{ReadCloser: io.NopCloser(strings.NewReader("x")), control: http.NewResponseController(w)}
	if _, err := body.Read(make([]byte, 1)); err != nil || len(w.set) != 2 || !w.set[0] || w.set[1] {
		t.Errorf("Read = %v, with the deadlines %v; want one that is cleared afterwards", err, w.set)
	}
}

func TestOperatorHasFewSlotsAndRootHasNoLimit(t *testing.T) {
	t.Parallel()
	ac := opened(t)
	unary := ShareInterceptor{}.WrapUnary(func(context.Context, connect.AnyRequest) (connect.AnyResponse, error) {
		return nil, nil
	})
	must(t, within(ac, callerWith(t, ac, "alice"), post(t.Context(), "/", 0), func(r *http.Request) {
		req := RequestFrom(r.Context())
		for range operatorWorking {
			_, err := req.Acquire(t.Context())
			must(t, err)
		}
		ctx, leave := context.WithCancel(r.Context())
		leave()
		if _, err := unary(ctx, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("a request without a slot: %v", err)
		}
		done, err := req.BeginVerify()
		must(t, err)
		_, err = req.BeginVerify()
		wantCode(t, "a second verification", err, call.Busy)
		done()
		_, err = req.BeginVerify()
		wantCode(t, "the next verification", err, call.OK)
	}))
	socket := context.WithValue(t.Context(), serving.ConnKey{}, serving.LocalConn{})
	ac.OperatorsOnly(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		for range 2 {
			_, err := RequestFrom(r.Context()).BeginVerify()
			wantCode(t, "root's verification", err, call.OK)
		}
	})).ServeHTTP(httptest.NewRecorder(), post(socket, "/", 0))
}

func TestConnectionKeepsItsPlaceUntilItIsClosed(t *testing.T) {
	t.Parallel()
	var s shares
	first := new(net.TCPConn)
	s.connect(first, "alice")
	for range operatorConns - 1 {
		s.connect(new(net.TCPConn), "alice")
	}
	if s.ConnState(first, http.StateIdle); s.connect(new(net.TCPConn), "alice") {
		t.Error("an idle connection has freed its place")
	}
	if s.ConnState(first, http.StateClosed); !s.connect(new(net.TCPConn), "alice") {
		t.Error("a closed connection has kept its place")
	}
}

func TestFloodOfDenialsIsCountedAndSlowedDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		eve := callerWith(t, h.Control, "eve")
		h.faults.FailOnce("access.(*Control).AuditDenied", 0)
		h.AuditDenied(t.Context(), eve, "made.up", "", "policy")
		h.wantLogged("cannot write a denied request")
		h.Log = slog.New(slog.DiscardHandler)
		for range deniedPerMinute {
			h.denials.Take(time.Now(), eve.Actor(), deniedPerMinute)
		}
		must(t, within(h.Control, eve, post(t.Context(), "/", 0), func(r *http.Request) {
			limiter := RequestFrom(r.Context()).share.requests
			limiter.AllowN(time.Now(), limiter.Burst())
			began := time.Now()
			if h.AuditDenied(r.Context(), eve, "made.up.too", "", "policy"); time.Since(began) == 0 {
				t.Error("a refusal beyond the limit is not slowed down")
			}
		}))
		if h.AuditDenied(t.Context(), eve, "operator.add", "", "policy"); len(h.audited("denied")) != 1 {
			t.Error("a flood hides the first refusal of a real action")
		}
		time.Sleep(time.Minute)
		for range 2 {
			h.AuditDenied(t.Context(), eve, "cert.sign", "", "policy")
		}
		if got := h.audited("denied"); len(got) != 3 || !strings.Contains(got[2], "(1 refusals before this one") {
			t.Errorf("the records are %q; want that the third counts the one that is left out", got)
		}
	})
}
