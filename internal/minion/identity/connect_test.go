package identity

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/sys/retry"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/module"
)

// standby returns the address of a standby host of o. It takes over as soon as a machine has parked, or else leaves.
func standby(t *testing.T, o *Overlord, takesOver bool) string {
	ln := Must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	active := make(chan struct{})
	close(active)
	l := session.NewListener(ln, session.ListenOptions{
		Fleet: o.TLS(), Standby: true, Serve: func(ctx context.Context, conn *tls.Conn) {
			if takesOver && session.Hold(conn, active) == nil {
				o.Run(ctx, conn)
			}
		},
	})
	Background(t, func(ctx context.Context) { _ = l.Run(ctx) })
	return ln.Addr().String()
}

// noJitter makes each wait of a Backoff zero.
type noJitter struct{}

func (noJitter) Uint64() uint64 { return 1 }

func eagerTries() *tries { return &tries{wait: retry.Reconnect{Rand: rand.New(noJitter{})}} }

func TestSessionBeginsWhenAStandbyTakesOver(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	o := NewOverlord(t, s.f)
	addr, ctx := standby(t, o, true), t.Context()
	Piped(t, s.agent, NewOverlord(t, s.f))
	served := make(chan bool, 1)
	go func() { served <- s.park(ctx, ctx, addr, "dc1") }()
	p := o.Peer()
	WantCode(t, p.Do(s.f.Call(t, Draft{Method: "test.ping"})), call.OK)
	p.Session.Close(call.Unavailable, "restart")
	if !<-served {
		t.Error("park reports no session")
	}
	s.book.Want(t, `msg="session ended" address=`, 1)
}

func TestMachineWithoutASessionDoesNotWaitAtAStandby(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	_, err := s.connect(ctx, ctx, standby(t, NewOverlord(t, s.f), true), "dc1")
	WantError(t, err, "stands by")
}

func TestMachineStaysParkedOnlyWhileItHasASession(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		near, far := net.Pipe() // The standby at the far end never takes over.
		defer far.Close()
		o, left := NewOverlord(t, s.f), make(chan error, 1)
		p := Piped(t, s.agent, o)
		go func() { left <- s.awaitTakeover(t.Context(), tls.Server(near, session.ServerTLS(o.TLS())), "dc1") }()
		Pass(time.Second)

		p.Session.Close(call.Unavailable, "restart")
		Pass(takeoverTime / 2)
		p = Piped(t, s.agent, o)
		Pass(takeoverTime)
		if len(left) > 0 {
			t.Fatal("it has left the standby, although it has a session again")
		}

		p.Session.Close(call.Unavailable, "stop")
		Pass(takeoverTime + time.Second)
		if len(left) == 0 {
			t.Error("it stays at the standby without a session")
		}
	})
}

func TestTwoAddressesOfOneHostGiveOneSession(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	o, returned := NewOverlord(t, s.f).Listen(), make(chan bool, 2)
	for range 2 {
		Background(t, func(ctx context.Context) {
			opened, _ := s.connect(ctx, ctx, o.Addr, "dc1")
			returned <- opened
		})
	}
	wait.Until(t, "one attempt gives way", func() bool { return len(returned) > 0 && s.agent.Connected("dc1") })
	if <-returned {
		t.Error("a session has begun, only to be replaced")
	}
}

func TestHostThatDoesNotTakeOverGivesNoSession(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	leaves, ctx := standby(t, NewOverlord(t, s.f), false), t.Context()
	for addr, says := range map[string]string{leaves: "stands by", s.addr: "connect to "} {
		_, err := s.connect(ctx, ctx, addr, "dc1")
		WantError(t, err, says)
		_, err = s.dialActive(ctx, addr, "dc1")
		WantError(t, err, says)
		if s.park(ctx, ctx, addr, "dc1") {
			t.Errorf("%s: the machine has parked", says)
		}
	}
}

func TestNewHostOfAKnownOverlordNeedsNoEnrolment(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	o := NewOverlord(t, s.f).ListenWith(NewOffice(s.f))
	asked := s.answerRequests(func() (*enrol.Granted, error) { return s.grant(time.Now()), nil })
	Background(t, func(ctx context.Context) { s.keep(ctx, ctx, o.Addr) })
	if o.Peer(); asked() != 0 {
		t.Error("it asked for another certificate")
	}
}

func TestCertificateThatTheOverlordRefusesIsReplaced(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	o := NewOverlord(t, NewFleet(t)) // It trusts no machine of this fleet.
	o.Cert = s.f.Overlord
	s.addr = o.Listen().Addr
	old, told := s.enrolled().credentialAt(s.addr), 0
	s.loan.OnRefused = func() { told++ }
	s.answerRequests(func() (*enrol.Granted, error) { return s.grant(time.Now()), nil })
	wait.Until(t, "the refusal is reported", func() bool { // A TCP reset may overtake the overlord's alert.
		s.hold(t.Context(), t.Context(), s.addr, "dc1", eagerTries())
		return told > 0
	})
	if s.credentialAt(s.addr) == old {
		t.Error("it keeps the certificate")
	}
}

func TestOutageIsLoggedOnce(t *testing.T) {
	t.Parallel()
	book := new(Logbook)
	d := &Store{log: book.Logger()}
	said := d.logRetry(Cancelled(t), "no session", "a:1", context.Canceled, "")
	for range 3 {
		said = d.logRetry(t.Context(), "no session", "a:1", ErrFault, said)
	}
	book.Want(t, "level=WARN", 1)
}

func TestExpiredCertificateIsLoggedOnceAndNotShown(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		life := time.Until(s.credentialAt(s.addr).leaf().NotAfter)
		s.cfg.Now = func() time.Time { return time.Now().Add(life + time.Hour) }
		asked := s.answerRequests(func() (*enrol.Granted, error) { return nil, ErrFault })
		Background(t, func(ctx context.Context) { s.keep(ctx, ctx, s.addr) })
		if Pass(time.Minute); asked() < 2 {
			t.Errorf("%d requests in a minute", asked())
		}
		s.book.Want(t, "certificate expired", 1)
		s.book.Want(t, `level=WARN msg="trying again" what="cannot get a new certificate"`, 1)
		s.book.Want(t, `what="no session"`, 0)
	})
}

// gateCall lets the station run a call that ends when the test opens the gate.
func (s *station) gateCall(p *Peer) (*Gate, *Pending) {
	g := NewGate()
	s.agent.SetTable(Must[*module.Table](s.t)(module.NewTable([]module.Module{g.Module()})))
	c := p.Start(s.f.Call(s.t, Draft{Method: "gate.wait"}))
	<-g.Begun
	return g, c
}

func TestFreshCertificateWaitsForAQuietSession(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		if s.busy("dc1") {
			t.Error("it is busy without a session")
		}
		o := NewOverlord(t, s.f)
		conn, renewed := Pipe(t, s.agent, o, true), s.renewed("dc1")
		Background(t, func(ctx context.Context) {
			_, _ = s.serveAcrossRenewals(ctx, ctx, s.addr, "dc1", renewed, conn)
		})
		g, c := s.gateCall(o.Peer())
		s.Reconnect(t.Context(), "dc1")
		Pass(10 * time.Second)
		const dialled = "cannot connect with the renewed certificate"
		s.book.Want(t, dialled, 0)
		close(g.Open)
		WantCode(t, c.Wait(), call.OK)
		if Pass(5 * time.Second); s.book.Count(dialled) < 2 || !s.agent.Connected("dc1") {
			t.Errorf("want the old session kept, and repeated attempts at a new one:\n%s", s.book)
		}
	})
}

// dueStation gives the station a certificate that is due, and runs its renewals.
func dueStation(t *testing.T, s *station) {
	WantNil(t, s.take(s.addr, s.grant(LongAgo())))
	Background(t, s.renewals)
}

func TestFailedRenewalIsRepeatedAfterAPause(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		o := NewOverlord(t, s.f)
		desk := NewDesk(o, session.MethodRenew, ErrFault)
		dueStation(t, s)
		Pass(time.Minute)
		s.book.Want(t, "cannot renew", 0)
		Piped(t, s.agent, o)
		if Pass(renewRetry - time.Second); len(desk.Calls()) != 1 {
			t.Errorf("%d attempts before the pause is over; want 1", len(desk.Calls()))
		}
		if Pass(renewRetry + time.Minute); len(desk.Calls()) < 2 {
			t.Error("no second attempt")
		}
	})
}

func TestRenewalAtABusyOverlordIsRepeatedSoon(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		o := NewOverlord(t, s.f)
		NewDesk(o, session.MethodRenew, call.Errorf(call.Busy, "this machine asks too often"))
		dueStation(t, s)
		Pass(time.Minute)
		Piped(t, s.agent, o)
		if Pass(time.Minute); s.book.Count("cannot renew") < 3 {
			t.Errorf("%d attempts in a minute; want 3 or more", s.book.Count("cannot renew"))
		}
		if Pass(time.Hour); s.book.Count("cannot renew") > 15 {
			t.Errorf("%d attempts in an hour; want growing pauses", s.book.Count("cannot renew"))
		}
	})
}

func TestUnansweredRenewalIsRepeatedSoon(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		o := NewOverlord(t, s.f)
		o.Serve = func(string, []byte) ([]byte, error) {
			<-t.Context().Done()
			return nil, ErrFault
		}
		dueStation(t, s)
		Pass(time.Minute)
		Piped(t, s.agent, o)
		Pass(3 * renewTime)
		s.book.Want(t, "cannot renew", 2)
	})
}

func TestRenewalOfADialledMachineWaitsForItsCalls(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		o := NewOverlord(t, s.f)
		desk := NewDesk(o, session.MethodRenew, ErrFault)
		g, c := s.gateCall(ServePipe(t, s.agent, o, Pipe(t, s.agent, o, false)))
		dueStation(t, s)
		if Pass(s.agent.QuietLimit() - time.Minute); len(desk.Calls()) != 0 {
			t.Error("it renews while a call runs")
		}
		if Pass(2 * time.Minute); len(desk.Calls()) != 1 {
			t.Error("a call delays the renewal for ever")
		}
		close(g.Open)
		c.Wait()
	})
}

func TestRenewedCertificateIsNotUsedUnlessItIsSaved(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	var fresh session.RenewResult
	for _, c := range s.grant(time.Now()).Chain {
		fresh.Chain = append(fresh.Chain, c.Raw)
	}
	o := NewOverlord(t, s.f)
	NewDesk(o, session.MethodRenew, "[]", `{"chain":["AQ=="]}`, string(ToJSON(t, fresh)))
	Piped(t, s.agent, o)
	old := s.credentialAt(s.addr)
	PutFolder(t, s.path("certs/dc1.crt"))
	for _, says := range []string{"the response to", "x509", "dc1.crt"} {
		WantError(t, s.renew(t.Context(), "dc1"), says)
	}
	if s.credentialAt(s.addr) != old {
		t.Error("another certificate is in use")
	}
}

func TestMachineParksAtAStandbyWhileAnotherHostHasItsSession(t *testing.T) {
	t.Parallel()
	s := newStation(t).enrolled()
	Piped(t, s.agent, NewOverlord(t, s.f))
	o := NewOverlord(t, s.f)
	addr := standby(t, o, true)
	s.cfg.Overlords = append(s.cfg.Overlords, addr)
	WantNil(t, s.keepAddress(addr, "dc1"))
	if n := s.hosts("dc1"); n != 2 {
		t.Errorf("dc1 has %d hosts", n)
	}
	Background(t, func(ctx context.Context) { s.hold(ctx, ctx, addr, "dc1", eagerTries()) })
	WantCode(t, o.Peer().Do(s.f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestMachineWithASessionDoesNotDialItsOnlyHostAgain(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		Piped(t, s.agent, NewOverlord(t, s.f))
		began := time.Now()
		if s.hold(t.Context(), t.Context(), s.addr, "dc1", eagerTries()); time.Since(began) < parkAgain {
			t.Errorf("it looks again after %s", time.Since(began))
		}
	})
}

func TestMachineWaitsAsLongAsItsOverlordAsks(t *testing.T) {
	t.Parallel()
	const delay = 100 * time.Millisecond
	s := newStation(t).enrolled()
	o, at, done := NewOverlord(t, s.f), eagerTries(), make(chan struct{})
	ln, conns := Must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0")), make(chan *tls.Conn, 1)
	l := session.NewListener(ln, session.ListenOptions{
		Fleet: o.TLS(), Serve: func(ctx context.Context, conn *tls.Conn) { conns <- conn; o.Run(ctx, conn) },
	})
	Background(t, func(ctx context.Context) { _ = l.Run(ctx) })
	at.said = "an earlier outage"
	go func() {
		defer close(done)
		s.hold(t.Context(), t.Context(), ln.Addr().String(), "dc1", at)
	}()
	p := o.Peer()
	WantCode(t, p.Do(s.f.Call(t, Draft{Method: "test.ping"})), call.OK)
	began := time.Now()
	WantNil(t, p.Session.Goaway(call.Busy, "too many", delay))
	WantNil(t, (<-conns).CloseWrite()) // Session.Close would send another GOAWAY, without the delay.
	if <-done; time.Since(began) < delay || at.said != "" {
		t.Errorf("it dials again after %s, and remembers %q", time.Since(began), at.said)
	}
}
