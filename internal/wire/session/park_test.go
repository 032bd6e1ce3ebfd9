package session

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"testing"
	"time"

	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// A machine keeps a connection with a host that stands by, and has a session at once when
// that is active.
func TestPark(t *testing.T) {
	ca := newAuthority(t)
	o := ca.options(t, "overlord/main", pki.Minion)
	active, held := make(chan struct{}), make(chan error, 4)
	p := listen(t, ListenOptions{Fleet: o, HTTP: &o, Standby: true, Serve: func(ctx context.Context, conn *tls.Conn) {
		err := Hold(conn, active)
		if held <- err; err != nil {
			return
		}
		s, err := New(conn, &Options{Answer: true, Handler: &handler{call: echo}})
		if err != nil {
			t.Error(err)
			return
		}
		_ = s.Serve(ctx)
	}})
	web1 := ca.options(t, "minion/web1", pki.Overlord)

	// One that leaves is noticed, and so is one that speaks.
	gone := must(Dial(t.Context(), p.addr, ParkTLS(web1, true)))(t)
	gone.Close()
	if err := receive(t, held, "the end of a machine that left"); !errors.Is(err, io.EOF) {
		t.Errorf("a machine that left: %v", err)
	}
	loud := must(Dial(t.Context(), p.addr, ParkTLS(web1, true)))(t)
	defer loud.Close()
	must(loud.Write([]byte("HELLO")))(t)
	if err := receive(t, held, "the end of a machine that spoke"); !errors.Is(err, ErrProtocol) {
		t.Errorf("a machine that spoke: %v", err)
	}

	conn := must(Dial(t.Context(), p.addr, ParkTLS(web1, true)))(t)
	if !Parked(conn) {
		t.Fatal("the connection is not parked")
	}
	go func() {
		time.Sleep(50 * time.Millisecond)
		close(active)
	}()
	if err := Await(t.Context(), conn); err != nil {
		t.Fatal(err)
	}
	if err := receive(t, held, "the word that it is active"); err != nil {
		t.Fatal(err)
	}
	begun := make(chan *Session, 1)
	s := must(New(conn, &Options{Handler: &handler{}, Ready: func(s *Session) { begun <- s }}))(t)
	over := make(chan error, 1)
	go func() { over <- s.Serve(t.Context()) }()
	receive(t, begun, "a session on the parked connection")
	s.Close(0, "")
	receive(t, over, "its end")
}

// A host that is active does not park, and a machine that waits can be told to end.
func TestParkRefused(t *testing.T) {
	ca := newAuthority(t)
	o := ca.options(t, "overlord/main", pki.Minion)
	web1 := ca.options(t, "minion/web1", pki.Overlord)
	p := listen(t, ListenOptions{Fleet: o})
	if conn, err := Dial(t.Context(), p.addr, ParkTLS(web1, true)); err == nil {
		t.Errorf("an active host took a connection as %s", conn.ConnectionState().NegotiatedProtocol)
	}
	conn := must(Dial(t.Context(), p.addr, ParkTLS(web1, false)))(t)
	if Parked(conn) {
		t.Error("an active host parks")
	}
	conn.Close()

	by := listen(t, ListenOptions{Fleet: o, Standby: true, Serve: func(_ context.Context, conn *tls.Conn) { _ = Hold(conn, make(chan struct{})) }})
	if _, err := Dial(t.Context(), by.addr, ParkTLS(web1, false)); !errors.Is(err, dial.ErrStandby) {
		t.Errorf("a machine that wants a session gets %v from a standby; want ErrStandby", err)
	}
	conn = must(Dial(t.Context(), by.addr, ParkTLS(web1, true)))(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := Await(ctx, conn); err == nil {
		t.Error("Await gives no error at the end of its context")
	}
	if _, err := Dial(t.Context(), by.addr, ClientTLS(web1)); err == nil {
		t.Error("an agent that knows nothing of it was let in where nobody answers")
	}
}
