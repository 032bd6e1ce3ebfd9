//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// A machine that will refuse every order is seen before somebody needs it.
func TestFleetRefusal(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"AuditLog", testRefusalOfAuditLog},
		{"Clock", testRefusalByClock},
		{"OrderThatNobodyWasSent", testOrderThatNobodyWasSent},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

// refuses waits until everything that is asked of an overlord names the one machine that
// refuses orders, and says why; its event may come later.
func (s *site) refuses(machine, why string) {
	s.t.Helper()
	s.until(machine+" is known to refuse orders", func() bool { return strings.Contains(s.machine(machine).GetProblem(), why) })
	s.root.run("status").exits(3).prints("REFUSING", "1 machine", machine)
	s.root.run("status", "-o", "json").exits(3).prints(`"refusing": 1`, `"refusing_names": "`+machine+`"`)
	s.root.run("minions").exits(0).prints(why)
}

// nothingWrong waits until nothing is wrong with a machine.
func (s *site) nothingWrong(machine string) {
	s.t.Helper()
	s.until(machine+" is known to take orders", func() bool { m := s.machine(machine); return m.GetConnected() && m.GetProblem() == "" })
	s.root.run("status").exits(0)
}

// refusalEvent waits until the list of open events has one of refused orders, or none.
func (s *site) refusalEvent(machine string, open bool) {
	s.t.Helper()
	s.until("the event of refused orders", func() bool {
		out := s.root.run("events", machine, "--open", "-o", "json").exits(0).out.String()
		return strings.Contains(out, "dominion.orders-refused") == open
	})
}

// One that remembers more of the log than the restore of a back-up has explained, since it
// was away.
func testRefusalOfAuditLog(t *testing.T) {
	c := clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), c.Env())
	s.up("--autosign", "m*")
	m01, m02 := s.minion("m01"), s.minion("m02")
	s.await(2)
	s.overlord.stop()
	restore := s.backUp()
	s.up()
	s.root.run("call", "*", "test.ping").exits(0)
	s.remembered(s, "m01", "m02")
	m01.stop()
	s.root.run("call", "m02", "test.ping").exits(0)
	s.remembered(s, "m02")
	m02.stop()
	s.overlord.stop()
	restore()
	s.shell("rm overlord/store.mark") // as on a new host; the mark would tell how much was lost
	s.up()
	s.minion("m01")
	s.await(1)
	s.until("m01 gives the older log away", func() bool { return s.status().AuditProblem != "" })
	s.root.run("audit", "recover", "--confirm").exits(0)
	m02 = s.minion("m02")
	s.await(2)
	s.refuses("m02", "audit log")
	if p := s.status().AuditProblem; p != "" {
		t.Errorf("the log itself has a problem: %s", p)
	}
	c.Pass(2 * time.Minute)
	s.refusalEvent("m02", true)

	s.overlord.stop() // the next one knows of the event
	s.up()
	s.refuses("m02", "audit log")

	m02.stop()
	if err := os.Remove(filepath.Join(s.dir, "m02", "checkpoints")); err != nil {
		t.Fatal(err)
	}
	s.minion("m02")
	s.nothingWrong("m02")
	s.refusalEvent("m02", false)
	s.root.run("call", "*", "test.ping").exits(0)
}

// One whose clock is wrong, as it connects and later.
func testRefusalByClock(t *testing.T) {
	right, wrong := clock.New(t, tenMinutes), clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), right.Env())
	s.up("--autosign", "m*")
	s.minion("m01")
	wrong.Wrong(-time.Hour)
	s.env = []string{wrong.Env()}
	s.minion("m02")
	s.env = []string{right.Env()}
	s.await(2)
	s.root.run("call", "m02", "test.ping").exits(3)
	s.refuses("m02", "behind this overlord's")
	wrong.Wrong(0)
	s.nothingWrong("m02")
	s.root.run("call", "*", "test.ping").exits(0)
	wrong.Wrong(time.Hour)
	s.refuses("m02", "ahead of this overlord's")
	s.root.run("call", "m02", "test.ping").exits(3)
}

// An order that waits for machines, and expires while the overlord is down: those that were
// away all the time never were sent it, and the result says so, as it does when the overlord
// was there.
func testOrderThatNobodyWasSent(t *testing.T) {
	c := clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), c.Env())
	s.up("--autosign", "m*")
	s.minion("m01")
	m02, m03 := s.minion("m02"), s.minion("m03")
	s.await(3)
	low := s.sub(s, "low")
	below := low.minion("low-1")
	low.await(1)
	s.root.run("map", "build").exits(0)
	m02.stop()
	m03.stop()
	s.await(2)
	direct := strings.TrimSpace(s.root.run("call", "m*", "test.ping", "--async", "--wait-for", "1h").exits(0).out.String())
	s.minion("m03") // it comes while the order waits
	s.until("m03 has answered", func() bool {
		return strings.Contains(s.root.run("job", "show", direct, "-o", "json").exits(0).out.String(), `"answered": 2`)
	})
	below.stop()
	low.overlord.stop()
	s.await(2)
	through := strings.TrimSpace(s.root.run("call", "low-1", "test.ping", "--delegate", "--async", "--wait-for", "1h").exits(0).out.String())
	s.overlord.kill()
	c.Pass(3 * time.Hour)
	s.up()
	for job, machine := range map[string]string{direct: "m02", through: "low-1"} {
		out := s.root.run("job", "watch", job, "-o", "json").exits(3).out.String()
		if !strings.Contains(out, `"unreachable": 1`) || !strings.Contains(out, "no session") || strings.Contains(out, "not known") {
			t.Errorf("%s was never sent the order, and its job says: %s", machine, out)
		}
	}
	s.root.run("audit", "verify").exits(0)
}
