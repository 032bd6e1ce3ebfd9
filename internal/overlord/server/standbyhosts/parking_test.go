package standbyhosts

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/deploy/install"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func minionID(name string) pki.Identity { return pki.Identity{Role: pki.Minion, Name: name} }

// standBy lets h stand by on ln until the test ends.
func (h *testHost) standBy(t *testing.T, ln net.Listener) *standbyServer {
	p := NewPort(ln)
	r := h.newStandbyServer(p)
	t.Cleanup(func() { r.close(); r.Leave(); p.Close() })
	r.onWait()("the store is taken")
	return r
}

// standByInBubble runs test with a host that stands by, on a clock that begins at the real time and can be moved.
// A real socket would keep that clock from moving, so the host has none.
func (h *testHost) standByInBubble(test func(t *testing.T, r *standbyServer)) {
	h.block(statedir.Socket)
	now := time.Now().Round(0)
	synctest.Test(h.t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		test(t, h.standBy(t, make(memoryListener)))
	})
}

func TestParkedMachinesAreCheckedAtTheTakeover(t *testing.T) {
	t.Parallel()
	h := activeHost(t)
	served := make(chan string, 2*maxParked)
	h.serve = func(conn *tls.Conn) {
		served <- conn.ConnectionState().PeerCertificates[0].Subject.CommonName
		conn.Close()
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := h.standBy(t, ln)
	park := func(c *tls.Certificate) *tls.Conn {
		conn, err := session.Dial(t.Context(), ln.Addr().String(), session.ParkTLS(session.TLSOptions{
			Certificate: func() (*tls.Certificate, error) { return c, nil },
			Verify:      func(tls.ConnectionState) error { return nil },
		}, true))
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	stolen := h.sign(minionID("stolen"), time.Now())
	conns := []*tls.Conn{park(h.sign(minionID("good"), time.Now())), park(stolen)}
	left := park(h.sign(minionID("left"), time.Now()))
	wait.Until(t, "three machines wait", func() bool { return r.countReady() == 3 })
	left.Close()
	h.wantLogged("a machine's standby connection closed")
	h.revoke(stolen)
	if got := r.Admit(); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"good", "stolen"}) {
		t.Errorf("Admit() = %q; want the machines that still wait", got)
	}
	for _, conn := range conns {
		must(t, session.Await(t.Context(), conn))
	}
	h.wantLogged("connection refused")
	if got := <-served; got != "good" || len(served) > 0 {
		t.Errorf("%s and %d more got a session; want only good", got, len(served))
	}
}

func TestOneMachineCannotFillTheStandby(t *testing.T) {
	t.Parallel()
	r := new(Host).newStandbyServer(nil)
	defer r.end()
	must(t, r.countParked("web1", maxParked))
	wantError(t, r.countParked("web1", 1), "standby connections")
	must(t, r.countParked("web2", 1))
}

func TestOnlyMachinesAndOverlordsOfTheFleetMayWait(t *testing.T) {
	t.Parallel()
	h, other, sub := rootHost(t), rootHost(t), pki.Identity{Role: pki.Overlord, Name: "sub"}
	for name, tt := range map[string]struct {
		cert *tls.Certificate
		may  bool
	}{
		"a machine":                {h.sign(minionID("web1"), time.Now()), true},
		"a sub-overlord":           {h.sign(sub, time.Now()), true},
		"an operator":              {h.sign(aliceID, time.Now()), false},
		"another fleet's overlord": {other.sign(sub, time.Now()), false},
	} {
		err := mayWait(h.Keys)(tls.ConnectionState{PeerCertificates: []*x509.Certificate{tt.cert.Leaf}})
		if (err == nil) != tt.may {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestStandbyTellsDetailsOnlyOnItsSocket(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	h.Addresses = openAddressBook(h.Host, nil)
	h.block(statedir.Address)
	r := h.standBy(t, make(memoryListener))
	if !h.log.has("cannot write its address file") {
		t.Error("the address that cannot be written is not logged")
	}
	conn, err := client.Dial(t.Context(), client.Endpoint{State: h.Dir.Path()})
	must(t, err)
	defer conn.Close()
	_, err = conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	wantError(t, err, "with 0 machines ready to fail over: the store is taken")
	wantAnswer(t, answerOf(r.answer, postAs(t, nil, "/", nil)), 503, "connect to the active host")
	script := postAs(t, nil, install.Path, nil)
	script.Header.Set("Authorization", "Bearer "+strings.Repeat("ab", 32))
	wantAnswer(t, answerOf(r.answer, script), 200, h.Keys.Pin())
}

func TestStandbyFollowsRenewedKeys(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	var refusing atomic.Bool
	h := first.second(func(w http.ResponseWriter, r *http.Request) {
		if refusing.Load() {
			http.NotFound(w, r)
			return
		}
		first.giveKeys(w, r)
	})
	first.renew()
	h.standByInBubble(func(t *testing.T, _ *standbyServer) {
		time.Sleep(keysEvery * 3 / 2)
		if !h.Keys.Issuing.Load().Cert.Equal(first.Keys.Issuing.Load().Cert) {
			t.Error("it does not know the new issuing CA")
		}
		h.block(statedir.FormerCerts)
		time.Sleep(keysEvery)
		refusing.Store(true)
		time.Sleep(keysEvery)
	})
	if !h.log.has("cannot read the newer keys") || !h.log.has("it answers 404") {
		t.Error("one of the two failures is not logged")
	}
}

func TestStandbyWatchesCertificatesEachHour(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	fresh := h.sign(minionID("web1"), time.Now())
	ending := h.sign(minionID("web2"), time.Now().Add(2*keyring.RenewEvery-pki.MinionLife))
	h.block(statedir.OperatorKey)
	h.standByInBubble(func(t *testing.T, r *standbyServer) {
		stays, _ := net.Pipe()
		goes, _ := net.Pipe()
		r.waiting.Store(tls.Server(stays, nil), fresh.Leaf)
		r.waiting.Store(tls.Server(goes, nil), ending.Leaf)
		time.Sleep(keyring.RenewEvery + time.Minute)
		if isClosed(stays) || !isClosed(goes) {
			t.Errorf("closed: %v and %v; want only the one whose certificate ends", isClosed(stays), isClosed(goes))
		}
	})
	if !h.log.has("cannot renew this overlord's certificates") {
		t.Error("the failed renewal is not logged")
	}
}

func TestFirstOrdersWaitBrieflyForParkedMachines(t *testing.T) {
	t.Parallel()
	h := freshHost(t)
	h.Fleet.Enrolled("slow")
	synctest.Test(t, func(t *testing.T) {
		for machine, want := range map[string]time.Duration{"removed": 0, "slow": settleTime} {
			began := time.Now()
			h.AwaitSessions(t.Context(), []string{machine})
			if got := time.Since(began).Truncate(settleTime); got != want {
				t.Errorf("it waits %s for the machine %s; want %s", got, machine, want)
			}
		}
	})
}

func TestHostThatGetsTheStoreAtOnceNeverStandsBy(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		h := rootHost(t)
		var ln net.Listener
		if shared {
			ln = NewPort(make(memoryListener))
			defer ln.Close()
		}
		must(t, h.AwaitStore(t.Context(), ln))
		if got := h.Standby.Admit(); len(got) > 0 || (h.Standby.onWait() != nil) != shared || h.log.has("standing by") {
			t.Errorf("with a shared port: %v; its standby is %v, with the machines %q", shared, h.Standby, got)
		}
		h.Standby.Leave()
		must(t, h.Storage.Close())
	}
}

func TestHostReadsItsKeysAgainWhenItTakesOver(t *testing.T) {
	t.Parallel()
	h := rootHost(t)
	h.Standby = h.standBy(t, make(memoryListener))
	must(t, h.Dir.Remove(statedir.TLSCert))
	renewed, err := keyring.Load(h.Dir, h.Config, time.Now())
	must(t, err)
	must(t, h.AwaitStore(t.Context(), nil))
	defer h.Storage.Close()
	if !h.Keys.Server.Load().Leaf.Equal(renewed.Server.Load().Leaf) {
		t.Error("it shows the certificate that it had when it began to stand by")
	}
}

func TestClosedPortDropsTheConnectionItHolds(t *testing.T) {
	t.Parallel()
	conn, _ := net.Pipe()
	ln := make(memoryListener, 1)
	ln <- conn
	must(t, NewPort(ln).Close())
	wait.Until(t, "the connection is closed", func() bool { return isClosed(conn) })
}
