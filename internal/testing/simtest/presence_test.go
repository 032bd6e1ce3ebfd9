package simtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/wait"
)

// seenBetween checks when a machine that is away was last seen.
func (s *site) seenBetween(name string, from, to time.Time) {
	s.t.Helper()
	m := s.machine(name)
	if m.Connected || m.LastSeenMs < from.UnixMilli() || m.LastSeenMs > to.UnixMilli() || m.SinceMs != m.LastSeenMs {
		s.t.Errorf("%v; want it last seen between %d and %d", m, from.UnixMilli(), to.UnixMilli())
	}
}

// The network of 50 machines is cut for 10 minutes. Only their missing heartbeats tell.
func TestNetworkCutRaisesOneEvent(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(50)
		s.bubble.Settle()
		cut := time.Now()
		heal := s.Host.Cut(memnet.Silence)
		s.bubble.Within(2*wait.Patience, "all are away", func() bool { return s.status().Connected == 0 })
		noticed := time.Now()
		s.root.do("events").lacks("away")
		s.root.do("status").prints("m[01-10] and 40 more")
		s.bubble.Pass(10 * time.Minute)
		s.root.sees("events m37 --open", "50 machines are away since")
		for i := range 50 {
			s.seenBetween(fmt.Sprintf("m%02d", i+1), cut, noticed)
		}
		heal()
		s.Await(50)
		if all := s.root.sees("events -o jsonl", "back: m[01-50]").out.String(); strings.Count(all, "\n") != 2 {
			t.Errorf("want two events:\n%s", all)
		}
		s.root.do("events --open").lacks("away")
	})
}

func TestDeadMachineInMaintenanceAlertsAtItsEnd(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Presence.After = settings.Duration(time.Second)
		s.config.Autosign[0].Names = "*"
		s.enableHooks()
		s.start(0)
		s.minion("web1")
		dead, witness := s.minion("web2"), s.minion("witness")
		s.Await(3)
		awaitAlert := s.addWebhook()
		s.root.do("group set web web*")
		s.root.do("maintenance web2 --for 2h --reason disk")
		dead.Kill()
		s.Await(2)
		s.root.do("status --strict").prints("web2").lacks("AWAY")
		witness.Kill() // An alert about web2 would come before this one, or with it.
		awaitAlert("witness")
		s.root.do("events").lacks("web2")
		s.root.do("run @web -- true").tells("left out web2: in maintenance until", "by root (disk)")

		s.root.do("maintenance web2 --for 1s")
		awaitAlert("web2")
		s.root.ends(3, "run @web -- true")
		s.root.sees("audit list --machine web2", "its time is over")
	})
}

// The store closes a shared event by its first machine. That one stays away at first, and then returns.
func TestOkNamesOnlyWhoIsBack(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agents := []*agent{s.minion("m1"), s.minion("m2"), s.minion("m3")}
		s.Until("the store knows all", func() bool {
			c := s.root.try("minions --where", "facts.cpu.count > 0", "-o", "jsonl")
			return strings.Count(c.out.String(), "\n") == 3
		})
		s.Down() // So all are away for the same time, and share one event.
		for _, agent := range agents {
			agent.Kill()
		}
		s.Settings().Presence.After = settings.Duration(time.Second)
		s.Up()
		s.root.sees("events --open", "3 machines are away")
		for _, step := range []struct{ back, away string }{{"m2", "[m1 m3]"}, {"m1", "[m3]"}} {
			s.minion(step.back)
			s.root.sees("events", "back: "+step.back)
			s.Until(step.away+" are away", func() bool { return fmt.Sprint(s.openMachines("away")) == step.away })
		}
		for line := range strings.Lines(s.root.do("events m3 -o jsonl").word()) {
			if strings.Contains(line, `"ok"`) {
				t.Errorf("m3 is dead, and has the event %s", line)
			}
		}
	})
}

// A machine that listens is dialled by the overlord; when both dial, there is
// one session and it stays: the later one, where both began at the same time.
func TestOneSessionStaysWhenBothSidesDial(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		port := s.bubble.Host(s.path("m01")).Address(51234)
		bothWays := minion.Config{Listen: port, Overlords: []string{s.Address}}
		m := s.minionWith("m01", bothWays)
		s.Await(1)
		m.stop()
		s.Await(0)
		s.root.try("minions set m01 address=" + port).exits(0)
		s.root.try("minions set m01 addr=" + port).exits(2)
		s.root.try("minions set nobody address=" + port).exits(1).tells("nobody")

		m = s.minionWith("m01", minion.Config{Listen: port})
		s.Await(1)
		if got := s.machine("m01"); got.Address != port || got.DialAddress != port {
			t.Errorf("m01 is at %s, to be dialled at %s; want a session that the overlord dialled to %s",
				got.Address, got.DialAddress, port)
		}
		s.root.try("call m01 test.ping").exits(0).prints("m01: ok: true")
		s.root.try("minions").exits(0).prints("dialled at " + port)
		m.stop()
		s.Await(0)

		s.minionWith("m01", bothWays)
		s.Await(1)
		since := s.machine("m01").SinceMs
		const atOnce = 2000 // ms in which both sides may have begun to dial
		for range 50 {      // Both sides would have dialled again within these five seconds.
			s.bubble.Pass(time.Second / 10)
			if got := s.machine("m01"); !got.Connected || got.SinceMs < since {
				t.Fatalf("the session is gone: %+v", got)
			} else if got.SinceMs > since+atOnce {
				t.Fatalf("the session that began at %d was replaced by one of %d", since, got.SinceMs)
			}
		}
		s.root.try("call m01 test.ping").exits(0)
	})
}
