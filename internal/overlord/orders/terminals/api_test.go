package terminals

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

// as returns the handler behind the authentication of an operator.
func (s *site) as(operator string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: operator}}
		s.Handler().ServeHTTP(w, r.WithContext(caller.With(r.Context(), c)))
	})
}

func upgrade(t *testing.T, server, id string) *http.Request {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server+stream.Path+id, nil)
	must(t, err)
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", stream.Protocol)
	return r
}

func question(t *testing.T, id string, in any) *http.Request {
	body, err := json.Marshal(in)
	must(t, err)
	return httptest.NewRequest(http.MethodPost, stream.Path+id+"/enrolment", strings.NewReader(string(body)))
}

func wantRefusal(t *testing.T, what string, h http.Handler, r *http.Request, want call.Code) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	var got struct{ Code uint32 }
	err := json.Unmarshal(w.Body.Bytes(), &got)
	if err != nil || w.Code != http.StatusConflict || call.Code(got.Code) != want {
		t.Errorf("%s: %d %s; want %v", what, w.Code, w.Body, want)
	}
}

func TestStreamNeedsAnOpenJobOfItsOperator(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.connect("minion/strict", refuseStreams(call.Unavailable))
	s.Fleet.Enrolled("away")
	id, refused := s.start(stream.MethodTunnel, on("web1")), s.start(stream.MethodTunnel, on("strict"))
	for _, tt := range []struct {
		name, operator, job string
		want                call.Code
	}{
		{"no id", "alice", "x", call.Invalid},
		{"no job", "alice", call.NewJobID(time.Now()).String(), call.Denied},
		{"the job of another operator", "bob", id, call.Denied},
		{"a job of the parent", "alice", s.startPart("web1"), call.Denied},
		{"a method without a stream", "alice", s.start("test.ping", on("web1")), call.Denied},
		{"two machines", "alice", s.start(stream.MethodTunnel, on("strict", "web1")), call.Denied},
		{"a machine that is away", "alice", s.start(stream.MethodTunnel, on("away")), call.NoSession},
		{"an agent that refuses", "alice", refused, call.Unavailable},
		{"an agent whose refusal has freed the place", "alice", refused, call.Unavailable},
	} {
		wantRefusal(t, tt.name, s.as(tt.operator), upgrade(t, "", tt.job), tt.want)
	}
	wantRefusal(t, "no upgrade", s.as("alice"), httptest.NewRequest(http.MethodGet, stream.Path+id, nil), call.Invalid)
}

// lostConn is a response whose connection breaks once the machine has taken the stream.
type lostConn struct {
	http.ResponseWriter
	taken   <-chan *session.Duplex
	machine *session.Duplex
}

func (c *lostConn) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c.machine = <-c.taken
	return nil, nil, net.ErrClosed
}

func TestStreamWithoutAConnectionIsGivenUp(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var log strings.Builder
	s.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
	id := s.start(stream.MethodTunnel, on("web1"))
	w := &lostConn{ResponseWriter: httptest.NewRecorder(), taken: s.taken}
	s.as("alice").ServeHTTP(w, upgrade(t, "", id))
	wantReason(t, w.machine, errOperatorGone.Error())
	if !strings.Contains(log.String(), "request for a stream failed") {
		t.Errorf("the log: %s", &log)
	}
}

func TestUpgradedConnectionCarriesTheStream(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, tt := range []struct {
		name           string
		start          func(http.Handler) *httptest.Server
		asked, granted string // These are the values of the header for heartbeats.
	}{
		{"without TLS", httptest.NewServer, "1", ""},
		{"an older client", httptest.NewTLSServer, "", ""},
		{"with heartbeats", httptest.NewTLSServer, "1", "1"},
	} {
		server := tt.start(s.as("alice"))
		defer server.Close()
		r := upgrade(t, server.URL, s.start(stream.MethodTunnel, on("web1")))
		r.Header.Set(stream.HeartbeatHeader, tt.asked)
		resp, err := server.Client().Do(r)
		must(t, err)
		if resp.StatusCode != http.StatusSwitchingProtocols || resp.Header.Get(stream.HeartbeatHeader) != tt.granted {
			t.Fatalf("%s: %s, %v", tt.name, resp.Status, resp.Header)
		}
		operator, machine := resp.Body.(io.ReadWriter), <-s.taken
		wantCarried(t, operator, machine)
		wantCarried(t, machine, operator)
		machine.Close()
		if n, _ := io.Copy(io.Discard, operator); n > 0 {
			t.Errorf("%s: %d bytes follow the end of the stream", tt.name, n)
		}
		resp.Body.Close()
	}
}

func TestOperatorAsksForTheProofOfEnrolment(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	in, id := stream.EnrolmentArgs{Digest: s.enrol("web1", 1)}, s.start(stream.MethodTunnel, on("web1"))
	w := httptest.NewRecorder()
	s.as("alice").ServeHTTP(w, question(t, id, in))
	var out stream.EnrolmentResult
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil || w.Code != http.StatusOK || len(out.Leaf) == 0 {
		t.Errorf("the answer: %d %s", w.Code, w.Body)
	}
	wantRefusal(t, "no question", s.as("alice"), question(t, id, "text"), call.Invalid)
	other := stream.EnrolmentArgs{Digest: []byte{1}}
	wantRefusal(t, "another certificate", s.as("alice"), question(t, id, other), call.Denied)

	// The search of the log counts against the operator's share.
	r := question(t, id, in)
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{s.Keys.Operator.Load()}}
	wantRefusal(t, "all slots are taken", s.access.OperatorsOnly(http.HandlerFunc(
		func(w http.ResponseWriter, r *http.Request) {
			for range 4 {
				_, err := access.RequestFrom(r.Context()).Acquire(r.Context())
				must(t, err)
			}
			ctx, giveUp := context.WithCancelCause(r.Context())
			giveUp(call.Errorf(call.Busy, "it has waited long enough"))
			s.as("alice").ServeHTTP(w, r.WithContext(ctx))
		})), r, call.Busy)
}
