//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/audit"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// What happens only after a while, on fleets whose clock the test moves.
func TestFleetTime(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"OrdersAfterTenMinutes", testOrdersAfterTenMinutes},
		{"OrdersAfterTenMinutesOnTwoHosts", testOrdersAfterTenMinutesOnTwoHosts},
		{"OrdersAfterTenMinutesOfARestoredOverlord", testOrdersAfterTenMinutesRestored},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

const day = 24 * time.Hour

// By what the waits of 5 minutes and more are divided, so that this long takes a second.
const (
	tenMinutes = 600
	anHour     = 3600
)

// remembered waits until machines, whose states another site has, remember the audit log
// as long as it is now: the overlord tells them every ten minutes.
func (s *site) remembered(states *site, machines ...string) {
	s.t.Helper()
	size := s.status().LogSize
	for _, m := range machines {
		s.until(fmt.Sprintf("%s remembers %d records", m, size), func() bool {
			b, err := os.ReadFile(filepath.Join(states.dir, m, "checkpoints"))
			if err != nil {
				return false
			}
			known, err := audit.ParseMemories(b)
			if err != nil {
				s.t.Fatal(err)
			}
			for _, k := range known {
				if k.Checkpoint.Size >= int64(size) {
					return true
				}
			}
			return false
		})
	}
}

// Every ten minutes a machine is told how far the audit log has come, and goes on taking
// orders: in its first session, in the next one, after a restart of the overlord, and
// below a sub-overlord.
func testOrdersAfterTenMinutes(t *testing.T) {
	s := newSite(t, program.Clock(t), clock.New(t, tenMinutes).Env())
	s.up("--autosign", "m*")
	m01 := s.minion("m01")
	s.minion("m02")
	s.await(2)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.awaitKnown("low-1")
	alice := s.login("alice")
	thrice := func() {
		t.Helper()
		for range 3 { // an order makes records, of which machines are told before the next one
			alice.run(s.orders("call", "*", "test.ping", "-o", "json")...).exits(0).account("low", "low-1", "m01", "m02")
			alice.run(low.orders("call", "*", "test.ping", "-o", "json")...).exits(0).account("low-1")
			s.remembered(s, "m01", "m02")
			low.remembered(low, "low-1")
		}
	}
	thrice()
	m01.stop()
	s.minion("m01")
	s.await(3)
	thrice()
	s.overlord.stop()
	s.up()
	thrice()
	s.root.run("audit", "verify").exits(0)
}

// The same on two hosts with one database, of which the second takes over.
func testOrdersAfterTenMinutesOnTwoHosts(t *testing.T) {
	p := newPair(t, program.Clock(t), 2, clock.New(t, tenMinutes).Env())
	thrice := func(host *site) {
		t.Helper()
		for range 3 {
			p.alice.run("call", "*", "test.ping", "-o", "json").exits(0).account(p.names...)
			host.remembered(p.hosts[0], p.names...)
		}
	}
	thrice(p.hosts[0])
	p.hosts[0].overlord.kill()
	p.connected()
	p.hosts[1].answers()
	thrice(p.hosts[1])
}

// And after a restore from back-up that `audit recover` has explained.
func testOrdersAfterTenMinutesRestored(t *testing.T) {
	s := newSite(t, program.Clock(t), clock.New(t, tenMinutes).Env())
	s.up("--autosign", "m*")
	m01 := s.minion("m01")
	s.await(1)
	order := func() { s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account("m01") }
	s.overlord.stop()
	restore := s.backUp()
	s.up()
	order()
	s.remembered(s, "m01")
	s.overlord.stop()
	restore()
	s.up()
	s.until("its machine gives the older log away", func() bool { return s.status().AuditProblem != "" })
	s.root.run("audit", "recover", "--confirm").exits(0).prints("epoch 1")
	thrice := func() {
		t.Helper()
		for range 3 {
			order()
			s.remembered(s, "m01")
		}
	}
	thrice()
	m01.stop()
	s.await(0)
	s.token("token", "--name", "x") // the log grows while the machine is away
	s.minion("m01")
	s.await(1)
	thrice()
	s.root.run("audit", "verify").exits(0)
}
