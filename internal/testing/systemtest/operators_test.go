//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// Operators over months and years: nobody who uses the fleet is locked out of it.
func TestFleetOperators(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"FollowForMonths", testFollowForMonths},
		{"OnlyAtASubOverlord", testOnlyAtSubOverlord},
		{"SecondHostForYears", testSecondHostForYears},
		{"SecondHostAndAWrongClock", testSecondHostAndAWrongClock},
		{"WaitingMachinesRenew", testWaitingMachinesRenew},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

// leafEnd is when the first certificate in a file ends.
func leafEnd(t *testing.T, file ...string) time.Time {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(file...))
	if err != nil {
		t.Fatal(err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return time.Time{} // it is just being written
	}
	return certs[0].NotAfter
}

// followEvents returns when the command has its stream. Days that passed earlier would use up
// its time to connect.
func (u *user) followEvents() *command {
	u.t.Helper()
	u.hang = 1000 * hang
	c := u.start("events", "*,nosuch", "--follow")
	u.hang = 0
	c.awaitTells("no machine is named nosuch")
	return c
}

// goesOn fails the test if the command has ended.
func (c *command) goesOn() {
	c.t.Helper()
	select {
	case <-c.done:
		c.t.Fatalf("%s has ended: %s", c.line, c.err)
	default:
	}
}

// The overlord restarts while all clocks are wrong, so the follower's first tries are denied.
func TestFleetFollowOutlivesAWrongClock(t *testing.T) {
	t.Parallel()
	c := clock.New(t, anHour)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	follower := s.login("alice").followEvents()
	c.Wrong(500 * day)
	s.overlord.stop()
	follower.awaitTells("expired")
	c.Wrong(0)
	s.up()
	follower.awaitTells("the overlord is back")
}

// A program that only follows events renews the certificate that all of its user's commands
// need.
func testFollowForMonths(t *testing.T) {
	c := clock.New(t, anHour)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	alice := s.login("alice")
	follower := alice.followEvents()
	files, err := filepath.Glob(filepath.Join(alice.home, ".config", "dominion", "*", "cert.pem"))
	if err != nil || len(files) != 1 {
		t.Fatalf("certificates of alice: %q, %v", files, err)
	}
	for month := range 5 {
		c.Pass(21 * day)
		wait.Until(t, fmt.Sprintf("renewed in month %d", month+1), func() bool {
			follower.goesOn()
			c.Pass(time.Minute) // it tries again after ten
			return leafEnd(t, files[0]).After(c.Now().Add(25 * day))
		})
	}
	c.Pass(9 * day)
	alice.run("status").exits(0)
}

// An operator who gives all orders at a sub-overlord, which renews nobody, stays in.
func testOnlyAtSubOverlord(t *testing.T) {
	c := clock.New(t, anHour)
	s := newSite(t, program.Clock(t), c.Env())
	s.up()
	low, alice := s.sub(s, "low"), s.login("alice")
	for range 3 {
		c.Pass(21 * day)
		alice.run(low.orders("job", "list")...).exits(0)
	}
}

// The second host is in charge for more than two years, while the first one, which has the
// root's key, stands by: operators and machines stay in, and the first one can take over.
func testSecondHostForYears(t *testing.T) {
	c := clock.New(t, anHour)
	p := newPair(t, program.Clock(t), 2, c.Env())
	first, second := p.hosts[0], p.hosts[1]
	first.overlord.kill()
	p.connected()
	c.Pass(2 * time.Hour)
	overdue := func() bool {
		return strings.Contains(p.alice.run("status").exits(0).out.String(), "renewals are overdue: the host with the root key has not answered")
	}
	wait.Until(t, "status says who is missing", overdue)
	first.launch(p.restart[0]...)
	first.overlord.awaitSaid("standing by")
	wait.Until(t, "status is content", func() bool { return !overdue() })
	p.active = 1
	for passed := time.Duration(0); passed < night.Or(126*day, 800*day); passed += 21 * day {
		c.Pass(21 * day)
		p.renewed(c)
		p.obey()
	}
	p.alice.run("audit", "verify").exits(0)
	second.overlord.kill()
	p.connected()
	p.obey()
}

// obey waits until all machines take an order: after a renewal they connect again.
func (p *pair) obey() {
	p.t.Helper()
	var last *command
	wait.Until(p.t, "all machines take an order", func() bool {
		last = p.alice.run("call", "*", "test.ping", "-o", "json")
		return last.cmd.ProcessState.ExitCode() != 3 // unreachable
	})
	last.exits(0).account(p.names...)
}

// Machines that wait at a standby for months change over with a certificate that is valid.
func testWaitingMachinesRenew(t *testing.T) {
	c := clock.New(t, anHour)
	p := newPair(t, program.Clock(t), 2, c.Env())
	ready := func() {
		t.Helper()
		wait.Until(t, "all could change over", func() bool {
			return strings.Contains(p.hosts[1].root.run("status").err.String(), "with 2 machines ready")
		})
	}
	ready()
	for range 5 {
		c.Pass(20 * day)
		p.renewed(c)
		p.obey()
	}
	ready()
	p.hosts[0].overlord.kill()
	p.connected()
	p.obey()
	if said := p.hosts[1].overlord.said(); strings.Contains(said, `"msg":"connection refused"`) {
		t.Errorf("a machine that waited was refused:\n%s", said)
	}
}

// renewed waits until machines and hosts have certificates that last.
func (p *pair) renewed(c *clock.Clock) {
	p.t.Helper()
	for _, m := range p.names {
		wait.Until(p.t, m+" renews its certificate", func() bool {
			return leafEnd(p.t, p.hosts[0].dir, m, "certs", "overlord.crt").After(c.Now().Add(14 * day))
		})
	}
	for _, h := range p.hosts {
		wait.Until(p.t, "a host has fresh keys", func() bool {
			return leafEnd(p.t, h.state, "tls.crt").After(c.Now().Add(230*day)) && leafEnd(p.t, h.state, "ca", "issuing.crt").After(c.Now().Add(230*day))
		})
	}
}

// The clock is ahead while the second host is in charge: the first one renews by it what both
// have in common, and does so again, for a host that shows a certificate of the future.
func testSecondHostAndAWrongClock(t *testing.T) {
	c := clock.New(t, anHour)
	p := newPair(t, program.Clock(t), 2, c.Env())
	first, second := p.hosts[0], p.hosts[1]
	first.overlord.kill()
	p.connected()
	first.launch(p.restart[0]...)
	first.overlord.awaitSaid("standing by")
	p.active = 1
	good := leafEnd(t, second.state, "tls.crt")
	c.Wrong(500 * day)
	wait.Until(t, "the host in charge has what was renewed by the wrong clock", func() bool {
		return leafEnd(t, second.state, "tls.crt").After(good.Add(400 * day))
	})
	c.Wrong(0)
	p.connected()
	p.obey()
}
