package standbyhosts

import (
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// connFrom is a connection in memory that claims a remote address.
type connFrom struct {
	net.Conn
	from netip.Addr
}

func (c connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.from, 7))
}

type idleAgent struct{}

func (idleAgent) Call(*session.Session, uint64, *fleetpb.Call) {}
func (idleAgent) Cancel(*session.Session, uint64)              {}
func (idleAgent) Ack(*session.Session, uint64, *fleetpb.Ack)   {}
func (idleAgent) Open(*session.Session, *session.Stream)       {}
func (idleAgent) Closed(*session.Session, error)               {}

// connect gives a machine a session in memory.
func (h *testHost) connect(name, from string) {
	t := h.t
	t.Helper()
	cert := h.sign(pki.Identity{Role: pki.Minion, Name: name}, time.Now())
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	serve := func(conn *tls.Conn, o *session.Options) {
		shaken := conn.Handshake()
		if s, err := session.New(conn, o); errors.Join(shaken, err) == nil {
			_ = s.Serve(t.Context()) // It ends with the test.
		}
	}
	a, b := net.Pipe()
	ours := tls.Server(session.Wrap(connFrom{a, netip.MustParseAddr(from)}, false), session.ServerTLS(opt))
	theirs := tls.Client(session.Wrap(b, true), session.ClientTLS(opt))
	ready := make(chan *session.Session, 1)
	running.Go(func() { serve(theirs, &session.Options{Handler: idleAgent{}}) })
	running.Go(func() {
		defer close(ready)
		serve(ours, &session.Options{
			Handler: idleAgent{}, Answer: true, Ready: func(s *session.Session) { ready <- s },
		})
	})
	h.Fleet.Join(<-ready, time.Now(), func() bool { return false })
}

func TestMachinesOnOverlordsHostsAreFound(t *testing.T) {
	t.Parallel()
	h := activeHost(t)
	h.Config.Names = []string{"alias"}
	h.joinedTo = &joined{Address: "[2001:db8::1]:7"}
	h.hosted.standbys.Store(netip.MustParseAddr("2001:db8::2"), true)
	h.hosted.machines = []string{"away", "moved", "removed"}
	h.Fleet.Load([]string{"away", "stranger"}, nil)
	for name, from := range map[string]string{
		"looped": "127.0.0.9", "on-first": "2001:db8::1", "on-standby": "2001:db8::2",
		"alias": "2001:db8::3", "moved": "2001:db8::4",
	} {
		h.connect(name, from)
	}
	h.Fleet.EnrolledSub("mid")
	want := []string{"alias", "away", "looped", "mid", "on-first", "on-standby"}
	if got, saved := h.FindHosted(), readHosted(h.Dir.Path()); !slices.Equal(got, want) || !slices.Equal(saved, want) {
		t.Errorf("FindHosted() = %q, and it saved %q; want %q", got, saved, want)
	}
	if !h.hostAddresses()[netip.MustParseAddr("127.0.0.1")] {
		t.Error("the addresses of this host's interfaces are not its own")
	}

	h.block(fileHosted)
	h.Fleet.Forget("away")
	if got := h.FindHosted(); slices.Contains(got, "away") || !h.log.has("cannot save the list of machines") {
		t.Errorf("with a file that cannot be written FindHosted() = %q; want the change, and a line in the log", got)
	}
}

func TestPolicyThatExposesTheKeysIsToldOnce(t *testing.T) {
	t.Parallel()
	h := freshHost(t)
	h.write(fileHosted, []byte("db1\n"))
	h.write(statedir.Policy, []byte(`- {operators: ann, methods: "*", targets: "db1,overlord"}
- {operators: bob, methods: "*", targets: "overlord"}
- {operators: eve, methods: "test.ping", targets: "*"}
`))
	got, err := PolicyWarningsOf(h.Config)
	if err != nil || len(got) != 2 || !strings.Contains(got[0], "(db1)") || !strings.Contains(got[1], "as overlord)") {
		t.Errorf("PolicyWarningsOf = %q, %v; want one warning for each of two lines", got, err)
	}
	_, err = PolicyWarningsOf(settings.Config{State: h.Config.State, Guard: -1})
	wantError(t, err, "guard")
	h.write(statedir.Policy, []byte("[{"))
	_, err = PolicyWarningsOf(h.Config)
	wantError(t, err, "read policy")
}
