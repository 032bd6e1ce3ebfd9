package overlordtest_test

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// dialSeen is DialRaw until the handshake is over on the overlord's side, too.
func dialSeen(t *testing.T, f *fleettest.Fleet, name string) overlordtest.RawMinion {
	t.Helper()
	seen := handshakes(t, f)
	before := seen()
	r := overlordtest.DialRaw(t, f, name, "")
	f.Until("both handshakes are over", func() bool { return seen() >= before+2 }) // the one to enrol, and this one
	return r
}

// One minion that asks without end leaves room for the others.
func TestMinionThatAsksWithoutEnd(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	m := &overlordtest.FakeMinion{}
	m.Connect(t, f, "m01")
	busy, taken := 0, 0
	for range wait.Rounds(t, 200, "requests that are taken, and refused as busy", func() bool { return taken > 0 && busy > 0 }) {
		_, err := m.Session.Call(t.Context(), session.MethodFacts, []byte(`{"os":"x"}`))
		switch {
		case err == nil:
			taken++
		case call.CodeOf(err) == call.Busy:
			busy++
		default:
			t.Fatal(err)
		}
	}
	other := &overlordtest.FakeMinion{}
	other.Connect(t, f, "m02")
	if _, err := other.Session.Call(t.Context(), session.MethodFacts, []byte(`{"os":"x"}`)); err != nil {
		t.Errorf("another machine is refused: %v", err)
	}
}

// A handshake may be over before the revocation, and the session begin after it.
func TestRevokedBetweenHandshakeAndHello(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	r := dialSeen(t, f, "m01")
	if _, err := f.Conn.Admin.RevokeCert(t.Context(), &apipb.RevokeCertRequest{Name: "m01"}); err != nil {
		t.Fatal(err)
	}
	f.Until("the machine is forgotten", func() bool { return known(t, f) == 0 })
	r.Send(session.TypeHello, 0, sessiontest.AddFeatures(new(fleetpb.Hello)))
	var bye fleetpb.Goaway
	r.Until(session.TypeGoaway, &bye, nil)
	if call.Code(bye.Code) != call.Revoked {
		t.Errorf("GOAWAY with code %v; want revoked", call.Code(bye.Code))
	}
	r.Conn.Close()
	f.Until("no session is left", func() bool { return f.Connected() == 0 })
	if n := known(t, f); n != 0 {
		t.Errorf("%d machines are known; want none: the only one was revoked", n)
	}
}

// A session that began with a certificate revoked since then does not take the place
// of the one that the machine has with its new certificate.
func TestRevokedLeavesTheNewSession(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	former := dialSeen(t, f, "m01")
	tok, err := f.Conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: "m01", Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	fresh := overlordtest.DialRaw(t, f, "m01", tok.Token)
	fresh.Send(session.TypeHello, 0, sessiontest.AddFeatures(new(fleetpb.Hello)))
	fresh.Until(session.TypeHello, &fleetpb.Hello{}, nil)
	f.Await(1)
	former.Send(session.TypeHello, 0, sessiontest.AddFeatures(new(fleetpb.Hello)))
	var bye fleetpb.Goaway
	former.Until(session.TypeGoaway, &bye, nil)
	if call.Code(bye.Code) != call.Revoked {
		t.Errorf("GOAWAY with code %v; want revoked", call.Code(bye.Code))
	}
	res, err := f.Conn.Fleet.Minions(t.Context(), &apipb.MinionsRequest{Target: "m01"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := res.Minions[0].Address, fresh.Conn.LocalAddr().String(); got != want {
		t.Errorf("the machine's session is from %q; want %q, the one with the new certificate", got, want)
	}
}

// A session does not outlive the certificate that it began with, and nothing is
// renewed with one that has expired.
func TestSessionEndsWithItsCertificate(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	m := &overlordtest.FakeMinion{Life: 8 * time.Second}
	m.Connect(t, f, "m01")
	select {
	case err := <-m.Over:
		if g, ok := errors.AsType[*session.Goaway](err); !ok || g.Code != call.Denied {
			t.Errorf("the session ended with %v; want GOAWAY denied", err)
		}
	case <-time.After(wait.Patience):
		t.Fatal("the session goes on after its certificate has expired")
	}
}

// A machine whose certificates were all revoked has no session, even when it
// began with a certificate that is not among them.
func TestRevokedMachineHasNoSession(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	r := overlordtest.DialRaw(t, f, "m01", "") // enrolled, so that there is something to revoke
	r.Conn.Close()
	m := &overlordtest.FakeMinion{}
	m.Connect(t, f, "m01") // with another key and serial
	if _, err := f.Conn.Admin.RevokeCert(t.Context(), &apipb.RevokeCertRequest{Name: "m01"}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-m.Over:
	case <-time.After(wait.Patience):
		t.Fatal("the session goes on although the machine was revoked")
	}
}

// handshakes returns how many the overlord has completed; it asks on one
// connection.
func handshakes(t *testing.T, f *fleettest.Fleet) func() int {
	t.Helper()
	c := overlordtest.HTTPClient(f, overlordtest.Operator(t, f, "alice"))
	return func() int {
		resp, err := c.Get("https://" + f.Address + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, ok := strings.Cut(string(b), "\ndominion_handshakes_total ")
		n, err := strconv.Atoi(strings.SplitN(rest, "\n", 2)[0])
		if !ok || err != nil {
			t.Fatalf("no count of handshakes in %s", b)
		}
		return n
	}
}

// known is how many minions the overlord knows.
func known(t *testing.T, f *fleettest.Fleet) int {
	t.Helper()
	st, err := f.Conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return int(st.Minions)
}

// A ping whose caller leaves is forgotten, answered or not.
func TestPingForgotten(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	r := overlordtest.DialRaw(t, f, "m01", "") // answers no PING
	r.Send(session.TypeHello, 0, sessiontest.AddFeatures(new(fleetpb.Hello)))
	r.Until(session.TypeHello, &fleetpb.Hello{}, nil)
	f.Await(1)
	ping := func(ctx context.Context, timeout time.Duration) (detail string) {
		out, err := f.Conn.Fleet.Ping(ctx, &apipb.PingRequest{Target: "m01", TimeoutMs: uint64(timeout.Milliseconds())})
		if err != nil {
			return err.Error()
		}
		defer out.Close()
		for out.Receive() {
			for _, p := range out.Msg().Pongs {
				detail = p.Detail
			}
		}
		return detail
	}
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for range 80 { // in all more than may be unanswered in a session
				ctx, leave := context.WithTimeout(t.Context(), 20*time.Millisecond)
				ping(ctx, time.Minute)
				leave()
			}
		})
	}
	all.Wait()
	f.Until("pings are sent again", func() bool { return ping(t.Context(), 50*time.Millisecond) == "no answer within 50ms" })
}
