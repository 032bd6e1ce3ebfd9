package overlordtest

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// FakeMinion is a minion in the wrong hands: a valid certificate, and an agent that
// does what the test says.
type FakeMinion struct {
	Session *session.Session
	Life    time.Duration // of its certificate; zero: long enough
	OnCall  func(s *session.Session, id uint64, c *fleetpb.Call)
	Job     []byte // Job answers session.job, unless it is nil.
	Over    chan error
}

// Call passes a call to OnCall, and answers the questions of the session itself.
func (m *FakeMinion) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	if c.Method == session.MethodJob && m.Job != nil {
		_ = s.Reply(id, &fleetpb.Result{Output: m.Job})
		return
	}
	if strings.HasPrefix(c.Method, "session.") || m.OnCall == nil {
		_ = s.Reply(id, &fleetpb.Result{Output: []byte("{}")})
		return
	}
	m.OnCall(s, id, c)
}
func (m *FakeMinion) Cancel(*session.Session, uint64)            {}
func (m *FakeMinion) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (m *FakeMinion) Open(*session.Session, *session.Stream)     {}
func (m *FakeMinion) Closed(*session.Session, error)             {}

// Connect gives m a session under that name.
func (m *FakeMinion) Connect(t *testing.T, f *fleettest.Fleet, name string) {
	t.Helper()
	m.ConnectBelow(t, f, f, name)
}

// ConnectBelow is Connect for the overlord f in the tree of top.
func (m *FakeMinion) ConnectBelow(t *testing.T, top, f *fleettest.Fleet, name string) {
	t.Helper()
	root, issuing := ReadAuthority(t, top, "root"), ReadAuthority(t, f, "issuing")
	cert := Mint(t, issuing, root, "dominion://minion/"+name, m.Life)
	conn, err := session.Dial(t.Context(), f.Address, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return &cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}))
	if err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	m.Over = make(chan error, 1)
	m.Session, err = session.New(conn, &session.Options{
		Handler: m, Hello: sessiontest.Greet, Ready: func(*session.Session) { close(ready) },
	})
	if err != nil {
		t.Fatal(err)
	}
	go func() { m.Over <- m.Session.Serve(t.Context()) }()
	t.Cleanup(func() { m.Session.Close(call.OK, "the test ends") })
	select {
	case <-ready:
	case err := <-m.Over:
		t.Fatal(err)
	case <-time.After(wait.Patience):
		t.Fatal("no session")
	}
	f.Until("the overlord knows the session", func() bool {
		res, err := f.Conn.Fleet.Minions(t.Context(), &apipb.MinionsRequest{Target: name})
		if err != nil {
			t.Fatal(err)
		}
		return len(res.Minions) == 1 && res.Minions[0].Connected
	})
}

// RawMinion is a minion without an agent: frames by hand.
type RawMinion struct {
	t    *testing.T
	Conn *tls.Conn
}

// DialRaw enrols under a name, with a token if one is given, and completes the
// handshake, no more.
func DialRaw(t *testing.T, f *fleettest.Fleet, name, token string) RawMinion {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	g, err := enrol.Ask(t.Context(), enrol.Options{Address: f.Address, Pin: f.Pin, Identity: pki.Identity{Role: pki.Minion, Name: name}, Key: key, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", f.Address, &tls.Config{
		NextProtos: []string{session.ALPN}, InsecureSkipVerify: true, // the client's side is not what is tested
		Certificates: []tls.Certificate{{Certificate: [][]byte{g.Chain[0].Raw}, PrivateKey: key}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(wait.Patience)); err != nil {
		t.Fatal(err)
	}
	return RawMinion{t, conn}
}

// Send writes one frame.
func (r RawMinion) Send(typ session.Type, id uint64, m proto.Message) {
	r.t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		r.t.Fatal(err)
	}
	if _, err := r.Conn.Write(append(session.Header{Length: len(b), Type: typ, ID: id}.Append(nil), b...)); err != nil {
		r.t.Fatal(err)
	}
}

// Until reads frames up to the first of a type that fits.
func (r RawMinion) Until(typ session.Type, m proto.Message, fits func() bool) uint64 {
	r.t.Helper()
	for {
		head := make([]byte, session.HeaderSize)
		if _, err := io.ReadFull(r.Conn, head); err != nil {
			r.t.Fatalf("wait for %s: %v", typ, err)
		}
		h, err := session.ParseHeader(head)
		if err != nil {
			r.t.Fatal(err)
		}
		body := make([]byte, h.Length)
		if _, err := io.ReadFull(r.Conn, body); err != nil {
			r.t.Fatal(err)
		}
		if h.Type != typ {
			continue
		}
		if err := proto.Unmarshal(body, m); err != nil {
			r.t.Fatal(err)
		}
		if fits == nil || fits() {
			return h.ID
		}
	}
}
