package presence

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// scene is a Watcher on a real store, whose overlord has run for an hour.
type scene struct {
	*Watcher
	t      *testing.T
	faults *faulttest.Faults
	log    logText
	seen   int64 // The test has looked at the events up to this id.
}

func newScene(t *testing.T) *scene {
	co, faults := coretest.OpenWithFaults(t)
	s := &scene{t: t, faults: faults}
	co.Log = slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	co.Fleet.Load(nil, nil)
	s.Watcher = New(co, access.New(co, nil), eventstore.New(co, nil), new(jobs.Manager))
	s.must(s.Load(t.Context()))
	s.began = s.began.Add(-time.Hour)
	t.Cleanup(co.Background.Wait)
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// wantEvents checks the levels and machines of the events since its last call, and returns their texts.
func (s *scene) wantEvents(when, want string) (texts string) {
	s.t.Helper()
	rows, err := s.Storage.DB.Events(s.t.Context(), store.EventQuery{After: s.seen, Limit: 100})
	s.must(err)
	var got []string
	for _, e := range rows {
		got = append(got, fmt.Sprint(event.Level(e.Level), " ", cmp.Or(e.Machines, e.Machine)))
		s.seen, texts = e.ID, texts+e.Text
	}
	if strings.Join(got, ", ") != want {
		s.t.Errorf("%s: the new events are %q; want %q", when, got, want)
	}
	return texts
}

func (s *scene) wantLogged(text string, times int) {
	s.t.Helper()
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if got := strings.Count(s.log.text.String(), text); got != times {
		s.t.Errorf("%q is logged %d times; want %d:\n%s", text, got, times, &s.log.text)
	}
}

type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// agent is a machine at the far end of a session in memory.
type agent struct {
	*session.Session // This is the overlord's end.
	answer           atomic.Pointer[answerFunc]
	calls            atomic.Int64
}

// answerFunc answers a question for checkpoints, or a proof.
type answerFunc func(proof bool) *fleetpb.Result

func (a *agent) answers(f answerFunc) { a.answer.Store(&f) }

// refuses lets the agent accept the log, and give a reason of its own for refusing orders.
func (a *agent) refuses(why string) {
	a.answers(func(bool) *fleetpb.Result { return saying(session.CheckpointResult{Refuses: why}) })
}

func saying(r session.CheckpointResult) *fleetpb.Result {
	b, _ := json.Marshal(r)
	return &fleetpb.Result{Output: b}
}

// farEnd is the session.Handler of an agent.
type farEnd struct{ *agent }

func (f farEnd) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	var args session.CheckpointArgs
	json.Unmarshal(c.Args, &args)
	f.calls.Add(1)
	s.Reply(id, (*f.answer.Load())(len(args.Head) > 0))
}
func (farEnd) Cancel(*session.Session, uint64)            {}
func (farEnd) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (farEnd) Open(*session.Session, *session.Stream)     {}
func (farEnd) Closed(*session.Session, error)             {}

// certificate returns a self-signed certificate with a new key.
func (s *scene) certificate(name string) *tls.Certificate {
	key, err := pki.NewKey()
	s.must(err)
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		URIs: []*url.URL{{Scheme: "dominion", Host: "minion", Path: "/" + name}},
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, key.Public(), key)
	s.must(err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// dial opens a session that the fleet does not know yet.
func (s *scene) dial(cert *tls.Certificate) *agent {
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	a := new(agent)
	a.refuses("")
	near, far := net.Pipe()
	var running sync.WaitGroup
	s.t.Cleanup(func() {
		near.Close()
		far.Close()
		running.Wait()
	})
	ready := make(chan *session.Session, 1)
	serve := func(conn *tls.Conn, opt *session.Options) {
		defer conn.NetConn().Close()
		if err := conn.Handshake(); err != nil {
			s.t.Error(err)
		} else if one, err := session.New(conn, opt); err != nil {
			s.t.Error(err)
		} else {
			one.Serve(s.t.Context())
		}
	}
	running.Go(func() {
		serve(tls.Client(session.Wrap(far, true), session.ClientTLS(opt)), &session.Options{Handler: farEnd{a}})
	})
	running.Go(func() {
		defer close(ready)
		serve(tls.Server(session.Wrap(near, false), session.ServerTLS(opt)),
			&session.Options{Handler: farEnd{a}, Answer: true, Ready: func(one *session.Session) { ready <- one }})
	})
	if a.Session = <-ready; a.Session == nil {
		s.t.Fatal("the session has not begun")
	}
	return a
}

// join gives a machine a session that began so long ago.
func (s *scene) join(name string, ago time.Duration) *agent {
	a := s.dial(s.certificate(name))
	s.Fleet.Join(a.Session, time.Now().Add(-ago), func() bool { return false })
	return a
}

func (a *agent) hangUp() { a.Close(call.OK, "the agent stops") }
