//go:build system

package systemtest_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// A clock that was wrong once, for seconds, on fleets whose clocks the test moves. Machines and
// operators have a right clock unless a test says otherwise.
func TestFleetWrongClock(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"AheadAtTheStart", func(t *testing.T) { testWrongAtStart(t, 500*day) }},
		{"BehindAtTheStart", func(t *testing.T) { testWrongAtStart(t, -3000*day) }},
		{"RevokedStaysRevoked", testRevokedStaysRevoked},
		{"ResultsStay", testResultsStay},
		{"OrderWaits", testOrderWaitsOn},
		{"OrderWaitsOverARestart", testOrderWaitsOverRestart},
		{"MostMachinesRefuse", testMostMachinesRefuse},
		{"GrantedWhileAhead", testGrantedWhileAhead},
		{"GrantedWhileBehind", testGrantedWhileBehind},
		{"Tree", testWrongTree},
		{"TreeBehind", testTreeBehind},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

// wrongSite is a site whose overlord has a clock of its own.
type wrongSite struct {
	*site
	clock *clock.Clock
}

func newWrongSite(t *testing.T, divide int64) *wrongSite {
	t.Helper()
	return &wrongSite{newSite(t, program.Clock(t)), clock.New(t, divide)}
}

// by starts processes by the overlord's clock.
func (s *wrongSite) by(start func()) {
	s.t.Helper()
	right := s.env
	s.env = append(right[:len(right):len(right)], s.clock.Env())
	start()
	s.env = right
}

// restart starts the overlord by its clock. It awaits no machine, because they may refuse its certificate.
func (s *wrongSite) restart() {
	s.t.Helper()
	s.by(func() { s.launch() })
	s.answers()
}

// takeOrders waits until machines answer an order, and then that they go on.
func (s *site) takeOrders(machines ...string) {
	s.t.Helper()
	s.until("orders are taken again", func() bool {
		return s.root.run("call", strings.Join(machines, ","), "test.ping").cmd.ProcessState.ExitCode() == 0
	})
	s.root.run("call", strings.Join(machines, ","), "test.ping", "-o", "json").exits(0).account(machines...)
}

// An overlord that starts with a wrong clock renews its certificates by it. When the clock is
// right, the fleet takes orders again within seconds, without a restart: the hourly look does
// not come while the test runs. A machine that enrolled meanwhile does so as well.
func testWrongAtStart(t *testing.T, wrong time.Duration) {
	s := newWrongSite(t, 1)
	s.by(func() { s.up("--autosign", "m*") })
	s.minion("m01")
	s.await(1)
	s.takeOrders("m01")
	s.overlord.stop()
	s.clock.Wrong(wrong)
	s.restart()
	s.clock.Wrong(0)
	s.takeOrders("m01")
	s.minion("m02")
	s.await(2)
	s.takeOrders("m01", "m02")
}

// While the clock is ahead for seconds by more than certificates live, somebody is revoked:
// all others who were revoked stay so.
func testRevokedStaysRevoked(t *testing.T) {
	s := newWrongSite(t, 1)
	s.by(func() { s.up("--autosign", "m*") })
	s.minion("m01")
	stolen := s.minion("m02")
	s.minion("m03")
	s.await(3)
	alice := s.login("alice")
	alice.run("call", "m01", "test.ping").exits(0)
	s.root.run("cert", "revoke", "m02", "--reason", "stolen").exits(0)
	s.root.run("cert", "revoke", "--role", "operator", "alice", "--reason", "left").exits(0)
	stolen.stop()

	s.clock.Wrong(95 * day)
	s.overlord.awaitSaid("the clock jumped")
	m04 := s.minion("m04") // has a certificate that can be revoked by that clock
	s.until("m04 has a certificate", func() bool { return s.machine("m04") != nil })
	s.root.run("cert", "revoke", "m04", "--reason", "a mistake").exits(0)
	s.root.run("cert", "revoke", "m03", "--reason", "sold").exits(0)
	m04.stop()
	s.clock.Wrong(0)

	s.takeOrders("m01")
	alice.run("call", "m01", "test.ping").exits(1).tells("the certificate of operator/alice was revoked: left")
	again := s.minion("m02")
	again.awaitSaid("revoked")
	s.until("the machine has a list with all four", func() bool { _, n := s.revocations("m01"); return n >= 4 })
	s.root.run("call", "m02", "test.ping").exits(3)
	s.root.run("call", "m03", "test.ping").exits(3)
}

// A clock that is ahead by more than results are kept removes none of them, also not after a
// restart by that clock. A day after it is right, retention goes on.
func testResultsStay(t *testing.T) {
	s := newWrongSite(t, 600) // what is done each hour takes seconds
	config := s.write("overlord.yaml", "log_level: debug\nretention: {results: 2400h}\n")
	s.by(func() { s.up("--autosign", "m*", "--config", config) })
	s.minion("m01")
	s.await(1)
	s.takeOrders("m01")
	job := s.newest()
	has := func(when string) {
		t.Helper()
		if out := s.root.run("job", "show", job).out.String(); !strings.Contains(out, "m01") {
			t.Fatalf("%s the results are gone: %s", when, out)
		}
	}
	has("at first")
	const kept = "not pruning old data, because the clock may be wrong"
	s.clock.Wrong(400 * day)
	s.overlord.awaitSaid("the clock jumped", kept)
	has("by a wrong clock")
	s.overlord.stop()
	before := strings.Count(s.overlord.said(), kept)
	s.restart()
	s.until("the next process knows of it", func() bool { return strings.Count(s.overlord.said(), kept) > before })
	has("after a restart")
	s.clock.Wrong(0)
	s.takeOrders("m01")
	has("by the right clock")
	s.clock.Pass(101 * day)
	s.overlord.awaitSaid("pruned old data")
}

// An order that waits for a machine goes on waiting when the clock is ahead for seconds.
func testOrderWaitsOn(t *testing.T) {
	s := newWrongSite(t, 1)
	s.by(func() { s.up("--autosign", "m*") })
	m01 := s.minion("m01")
	s.minion("m02")
	s.await(2)
	m01.stop()
	s.await(1)
	c := s.root.start("call", "m01,m02", "test.ping", "--wait-for", "1h", "-o", "json")
	s.until("the order waits", func() bool { return s.status().RunningJobs == 1 })
	s.clock.Wrong(500 * day)
	s.overlord.awaitSaid("the clock jumped")
	s.clock.Wrong(0)
	s.minion("m01")
	c.exits(0).account("m01", "m02")
}

// The clocks of all overlords were wrong at once, as by one bad time server, when they started.
func testWrongTree(t *testing.T) {
	s := newWrongSite(t, 600) // a renewal that finds no session yet is tried again in 10 minutes
	s.by(func() { s.up("--autosign", "m*") })
	var low *wrongSite
	s.by(func() { low = &wrongSite{s.sub(s.site, "low"), s.clock} })
	low.env = nil
	low.minion("low-1")
	low.await(1)
	alice := s.login("alice")
	alice.run(low.orders("call", "*", "test.ping")...).exits(0)
	low.overlord.stop()
	s.overlord.stop()
	s.clock.Wrong(650 * day) // all are due, however renewals are spread
	s.restart()
	low.restart()
	low.overlord.awaitSaid("certificates of this overlord renewed")
	s.clock.Wrong(0)
	s.until("orders are taken below", func() bool {
		return alice.run(low.orders("call", "*", "test.ping")...).cmd.ProcessState.ExitCode() == 0
	})
}

// A clock that was behind leaves a sub-overlord a certificate that ends too soon. It is
// renewed in time.
func testTreeBehind(t *testing.T) {
	c := clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	low := s.sub(s, "low")
	end := func() time.Time { return leafEnd(t, low.state, "tls.crt") }
	c.Wrong(-500 * day)
	s.until("the sub-overlord has a certificate of the past", func() bool { return end().Before(c.Now().Add(300 * day)) })
	c.Wrong(0)
	c.Pass(125 * day)
	s.until("it has one that lasts", func() bool { return end().After(c.Now().Add(300 * day)) })
}

// An overlord that starts with its clock ahead does not give up an order that waits.
func testOrderWaitsOverRestart(t *testing.T) {
	s := newWrongSite(t, 1)
	s.by(func() { s.up("--autosign", "m*") })
	m01 := s.minion("m01")
	s.await(1)
	m01.stop()
	s.await(0)
	job := strings.TrimSpace(s.root.run("call", "m01", "test.ping", "--wait-for", "1h", "--async").exits(0).out.String())
	s.overlord.stop()
	s.clock.Wrong(10 * day)
	s.restart()
	s.overlord.awaitSaid("the clock jumped")
	s.clock.Wrong(0)
	s.minion("m01")
	s.root.run("job", "watch", job, "-o", "json").exits(0).account("m01")
}

// If the overlord's clock makes all machines refuse orders, there is one event, which ends with
// its cause.
func testMostMachinesRefuse(t *testing.T) {
	s := newWrongSite(t, tenMinutes)
	s.by(func() { s.up("--autosign", "m*") })
	for _, name := range five {
		s.minion(name)
	}
	s.await(5)
	s.clock.Wrong(30 * time.Minute)
	s.until("all refuse orders", func() bool { return s.status().Refusing == 5 })
	s.clock.Pass(2 * time.Minute)
	open := func() string { return s.root.run("events", "--open").exits(0).out.String() }
	s.until("the overlord has an event", func() bool { return strings.Contains(open(), "5 of 5 connected machines refuse orders") })
	if events := open(); strings.Count(events, "dominion.orders-refused") != 1 {
		t.Errorf("the open events are\n%s\nwant one", events)
	}
	s.clock.Wrong(-2 * time.Minute) // as the machines' clocks
	s.until("the event is closed", func() bool { return !strings.Contains(open(), "dominion.orders-refused") })
	s.takeOrders(five...)
}

// An overlord whose clock is ahead takes a machine's certificate for ended, and grants one that
// is not valid yet. The machine gets a valid one as soon as the clock is right.
func testGrantedWhileAhead(t *testing.T) {
	s := newWrongSite(t, 1)
	s.by(func() { s.up("--autosign", "m*") })
	m01 := s.minion("m01")
	s.await(1)
	m01.stop()
	s.await(0)
	s.clock.Wrong(100 * day)
	own := clock.New(t, 1)
	s.env = []string{own.Env()}
	s.minion("m01")
	s.until("it has enrolled again", func() bool { return strings.Count(m01.said(), `"msg":"enrolled"`) == 2 })
	s.overlord.stop()
	own.Pass(-2 * time.Minute) // so that no pause of a minute ends while the test waits
	s.clock.Wrong(0)
	s.restart()
	s.takeOrders("m01")
}

// Clocks that are behind leave a machine a certificate of the past. If it sleeps until its session is cut for that,
// it still returns without an operator.
func testGrantedWhileBehind(t *testing.T) {
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	_, token := s.token("token", "--name", "m01")
	m01 := s.minion("m01", "--token-file", token)
	s.await(1)

	c.Wrong(-500 * day)
	s.until("it has a certificate of the past", func() bool {
		c.Pass(time.Minute) // It may have asked before the overlord had noticed the jump, and would wait for minutes.
		return leafEnd(t, s.dir, "m01", "certs", "overlord.crt").Before(c.Now())
	})
	s.awaitValidCertificate(m01, "overlord", c.Now().Add(-500*day))

	m01.freeze()
	c.Wrong(0)
	s.until("its session is cut", func() bool {
		c.Pass(time.Hour)
		return s.status().Connected == 0
	})
	m01.signal(syscall.SIGCONT)
	s.takeOrders("m01")
}
