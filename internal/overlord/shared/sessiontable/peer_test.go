package sessiontable

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// agent is the far end of a session in memory. It echoes the arguments of every call but "fail".
type agent struct {
	name  string
	hello *fleetpb.Hello
	hangs bool // It reads nothing after HELLO.
	conn  net.Conn
}

func (*agent) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	r := &fleetpb.Result{Output: c.Args}
	if c.Method == "fail" {
		r = &fleetpb.Result{Code: uint32(call.Denied)}
	}
	_ = s.Reply(id, r)
}
func (*agent) Cancel(*session.Session, uint64)            {}
func (*agent) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (*agent) Open(*session.Session, *session.Stream)     {}
func (*agent) Closed(*session.Session, error)             {}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns the overlord's end of a new session with the agent, which has a fresh key.
func (a *agent) connect(t *testing.T) *session.Session {
	t.Helper()
	root, err := pki.NewRoot(time.Now())
	must(t, err)
	issuing, err := root.NewIssuing("top", root.Key.Public(), time.Now())
	must(t, err)
	key, err := pki.NewKey()
	must(t, err)
	leaf, err := (&pki.Authority{Cert: issuing, Key: root.Key}).Sign(
		pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: a.name}, PublicKey: key.Public()}, time.Now())
	must(t, err)
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	here, there := net.Pipe()
	a.conn = there
	server := tls.Server(session.Wrap(here, false), session.ServerTLS(opt))
	client := tls.Client(session.Wrap(there, true), session.ClientTLS(opt))
	shaken := make(chan error, 1)
	go func() { shaken <- client.Handshake() }()
	must(t, server.Handshake())
	must(t, <-shaken)

	ctx, stop := context.WithCancel(t.Context())
	var ready, served sync.WaitGroup
	ready.Add(2)
	near, err := session.New(server, &session.Options{
		Answer: true, Handler: a, Ready: func(*session.Session) { ready.Done() },
	})
	must(t, err)
	far, err := session.New(client, &session.Options{
		Handler: a, Hello: func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) { return a.hello, nil },
		Ready: func(*session.Session) {
			if ready.Done(); a.hangs {
				<-ctx.Done()
			}
		},
	})
	must(t, err)
	served.Go(func() { _ = near.Serve(ctx) })
	served.Go(func() { _ = far.Serve(ctx) })
	t.Cleanup(func() { there.Close(); stop(); served.Wait() })
	ready.Wait()
	return near
}

func never() bool { return false }

// join gives the agent a session in f.
func (a *agent) join(t *testing.T, f *Fleet) *session.Session {
	t.Helper()
	s := a.connect(t)
	f.Join(s, time.Now(), never)
	return s
}

func join(t *testing.T, f *Fleet, name string) *session.Session {
	t.Helper()
	return (&agent{name: name}).join(t, f)
}

func fleetOf(names ...string) *Fleet {
	f := new(Fleet)
	f.Load(names, nil)
	return f
}

func stateOf(f *Fleet, name string) *State {
	st, _ := f.State(name)
	return &st
}
