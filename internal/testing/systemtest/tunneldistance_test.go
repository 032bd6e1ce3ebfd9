//go:build system

package systemtest_test

import (
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// answeringServer answers the request "ping" with "pong", and says nothing before.
func answeringServer(t *testing.T) string {
	return tcpServer(t, func(c *net.TCPConn) {
		if _, err := io.ReadFull(c, make([]byte, len("ping"))); err == nil {
			io.WriteString(c, "pong")
			io.Copy(io.Discard, c)
		}
	})
}

// askThrough makes one request to an answeringServer. The caller must close the connection.
func askThrough(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	noError(t, err)
	noError(t, c.SetDeadline(time.Now().Add(wait.Patience)))
	io.WriteString(c, "ping")
	answer := make([]byte, len("pong"))
	if _, err := io.ReadFull(c, answer); err != nil || string(answer) != "pong" {
		t.Fatalf("the answer through forward is %q, %v", answer, err)
	}
	return c
}

// wantRoundTrips counts the round trips until open returns. On a busy machine, steps that run side by side fall
// behind each other, so it tries again on a slower link.
func wantRoundTrips(t *testing.T, what string, link *delay.Link, want int, open func() (end func())) {
	t.Helper()
	got := 0
	for roundTrip := 100 * time.Millisecond; roundTrip < time.Second; roundTrip += 100 * time.Millisecond {
		var end func()
		got = countOver(link, roundTrip, 0, func() { end = open() }).RoundTrips
		end()
		if got <= want {
			t.Logf("figure: %s: %d round trips of %s", what, got, roundTrip)
			return
		}
	}
	t.Errorf("%s: %d round trips; want at most %d", what, got, want)
}

func TestFleetStreamsOpenInFewRoundTrips(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	d.alice.hang = 5 * hang // Each forward outlasts the other commands.

	port := answeringServer(t)
	terminal := func(words string) func() func() {
		return func() func() {
			c := d.alice.start(append(strings.Fields("run -t "+words+" --shell --"), "echo hi; exec sleep 600")...)
			c.awaitPrints("hi")
			return func() {
				c.signal(syscall.SIGTERM)
				c.exits(255)
				d.awaitNoOpenJob()
			}
		}
	}
	request := func(machine string, flags ...string) func() func() {
		_, address := d.alice.forward(machine+":"+port, flags...)
		askThrough(t, address).Close() // The first contact needs the proof of the machine's key.
		d.awaitNoOpenJob()
		return func() func() {
			c := askThrough(t, address)
			return func() {
				c.Close()
				d.awaitNoOpenJob()
			}
		}
	}

	direct := request("m01")
	wantRoundTrips(t, "a request, operator's link", d.operatorLink, 4, direct)
	wantRoundTrips(t, "a request, agent's link", d.agentLink, 3, direct)
	wantRoundTrips(t, "a terminal, operator's link", d.operatorLink, 6, terminal("m01"))
	wantRoundTrips(t, "a terminal, agent's link", d.agentLink, 3, terminal("m01"))

	subLink, far := delay.New(t), *d.site
	far.address = subLink.To(d.address)
	low := far.sub(d.site, "low")
	belowLink := delay.New(t)
	low.agent("low-1", "--overlord", belowLink.To(low.address))
	low.await(1)
	d.root.do("map build")

	wantRoundTrips(t, "a terminal, operator's link to a tree", d.operatorLink, 7, terminal("m01"))
	below := request("low-1", "--delegate")
	wantRoundTrips(t, "a request, sub-overlord's link", subLink, 3, below)
	wantRoundTrips(t, "a request, link below a sub-overlord", belowLink, 3, below)
	wantRoundTrips(t, "a terminal on the sub-overlord itself", subLink, 3, terminal("low --delegate"))
}

// A forgetfulNAT relays connections, and can forget one without telling either side.
type forgetfulNAT struct {
	address string

	mu   sync.Mutex
	open []*natConn // open has the connections in the order of their beginning.
}

type natConn struct {
	near        net.Conn
	isForgotten atomic.Bool
	answers     atomic.Int32 // answers counts the reads from the overlord.
}

func startNAT(t *testing.T, target string) *forgetfulNAT {
	n := new(forgetfulNAT)
	n.address = "127.0.0.1:" + tcpServer(t, func(near *net.TCPConn) {
		c := &natConn{near: near}
		n.mu.Lock()
		n.open = append(n.open, c)
		n.mu.Unlock()

		if far, err := net.Dial("tcp", target); err == nil {
			c.relay(far)
		}

		n.mu.Lock()
		defer n.mu.Unlock()
		n.open = slices.DeleteFunc(n.open, func(other *natConn) bool { return other == c })
	})
	return n
}

func (c *natConn) relay(far net.Conn) {
	defer far.Close()
	go func() {
		c.pass(c.near, far, &c.answers)
		if !c.isForgotten.Load() {
			c.near.Close()
		}
	}()
	c.pass(far, c.near, new(atomic.Int32))
}

func (c *natConn) pass(to, from net.Conn, reads *atomic.Int32) {
	buf := make([]byte, 32<<10)
	for size, err := from.Read(buf); err == nil; size, err = from.Read(buf) {
		if !c.isForgotten.Load() {
			to.Write(buf[:size])
		}
		reads.Add(1)
	}
}

// awaitSpare returns the connection that an idle forward has beside its first one, once the overlord has answered
// its handshake and its one request.
func (n *forgetfulNAT) awaitSpare(t *testing.T) (spare *natConn) {
	wait.Until(t, "there is a spare connection", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		if len(n.open) == 2 && n.open[1].answers.Load() >= 2 && !n.open[1].isForgotten.Load() {
			spare = n.open[1]
		}
		return spare != nil
	})
	return spare
}

func TestFleetDeadSpareCostsNoConnection(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	nat := startNAT(t, s.address)
	var reached atomic.Int32
	alice := s.loginAt(nat.address, "alice")
	alice.hang = 5 * hang // Her forward outlasts the other commands.
	forward, address := alice.forward("m01:" + tcpServer(t, func(c *net.TCPConn) {
		reached.Add(1)
		io.WriteString(c, "pong")
		io.Copy(io.Discard, c)
	}))
	ask := func() {
		askThrough(t, address).Close()
		s.awaitNoOpenJob()
	}

	ask()
	nat.awaitSpare(t).isForgotten.Store(true)
	ask()

	spare := nat.awaitSpare(t)
	spare.isForgotten.Store(true)
	spare.near.Close()
	ask()

	nat.awaitSpare(t)
	s.overlord.stop()
	s.up()
	ask()

	s.root.run("cert", "revoke", "--role", "operator", "alice").exits(0)
	refused, err := net.Dial("tcp", address)
	if err == nil { // The reset may come before Dial returns.
		defer refused.Close()
	}
	forward.awaitTells("revoked")
	if n := reached.Load(); n != 4 {
		t.Errorf("the port was reached %d times; want 4, and not after the revocation", n)
	}
}

// Each program on the way of a tunnel is today's or the last release.
func TestFleetTunnelsAmongReleases(t *testing.T) {
	t.Parallel()
	programs := map[string]string{"new": program.Today(t), "old": program.LastRelease(t)}
	for top, other := range map[string]string{"new": "old", "old": "new"} {
		t.Run(top, func(t *testing.T) {
			t.Parallel()
			if top == "old" {
				night.Only(t)
			}
			testTunnelsAmong(t, programs, top, night.Or([]string{other}, []string{other, top}))
		})
	}
}

func testTunnelsAmong(t *testing.T, programs map[string]string, top string, subs []string) {
	s := startSite(t, programs[top], 0)
	var machines []string
	addMachines := func(at *site, prefix string) {
		for age, binary := range programs {
			at.binary = binary
			at.minion(prefix + age)
			machines = append(machines, prefix+age)
		}
		at.await(2)
	}
	addMachines(s, "m")
	for _, age := range subs {
		s.binary = programs[age]
		addMachines(s.sub(s, age), age+"-")
	}
	s.root.do("map build")

	alice, echo := s.login("alice"), echoServer(t)
	for _, binary := range night.Or([]string{programs["new"]}, []string{programs["new"], programs["old"]}) {
		alice.binary = binary
		for _, machine := range machines {
			alice.connectWith("ping", machine+":"+echo).exits(0).prints("hello\nping\n")
		}
	}
	alice.binary = programs["old"]
	alice.connectWith("ping", "mnew:"+echo).exits(0).prints("hello\nping\n")
}

// connectWith sends one line through dominion connect.
func (u *user) connectWith(line, remote string) *command {
	return u.shell().run("-c", `echo "$1" | "$0" connect --delegate "$2"`, u.binary, line, remote)
}
