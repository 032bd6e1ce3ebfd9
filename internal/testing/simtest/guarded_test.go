package simtest

import (
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/testing/fleettest/memnet"
)

// cutOffBy starts an order that writes "new" to the file conf, and calls cut while its apply runs. The network heals
// when apply runs again, with the old file.
func (s *site) cutOffBy(order func(apply string) *command, cut func() (heal func())) *command {
	s.t.Helper()
	s.write("conf", "old")
	apply := s.bubble.NewSlowScript("apply", 5*time.Second)
	c := order(apply.Line)
	s.Until("apply runs", func() bool { return len(apply.Runs()) == 1 })
	heal := cut()
	s.bubble.Pass(time.Minute)
	s.wantFile("conf", "new")

	s.Until("apply runs again", func() bool { return len(apply.Runs()) == 2 })
	s.wantFile("conf", "old")
	heal()
	return c.wait().within(2 * time.Minute).exits(3)
}

func (s *site) writeGuarded(machine string) func(apply string) *command {
	return func(apply string) *command {
		return s.root.start("call "+machine+" file.write "+s.path("conf")+" new must_reconnect=true", "apply="+apply)
	}
}

func TestMachineThatIsCutOffUndoesItsChangeAndSaysWhy(t *testing.T) {
	for name, fault := range map[string]memnet.Fault{
		"silence": memnet.Silence, "reset": memnet.Reset, "firewall": memnet.Firewall,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, s *site) {
				s.start(0)
				near := s.minion("m01")
				low := s.sub("low")
				far := low.minion("low-1")
				s.Await(2)
				low.Await(1)
				inSteps := func(apply string) *command {
					const format = "- {call: file.write, with: {path: %s, content: new, must_reconnect: true, apply: %q}}"
					return s.root.start("steps " + s.write("list.yaml", fmt.Sprintf(format, s.path("conf"), apply)) + " m01")
				}

				const why = "no new connection with an overlord opened within 60 s"
				cutNear := func() func() { return near.Host.Cut(fault) }
				s.cutOffBy(s.writeGuarded("m01"), cutNear).tells(why, "the change was undone").prints("undone: true")
				s.cutOffBy(inSteps, cutNear).tells(why, "the change was undone")
				s.cutOffBy(s.writeGuarded("low-1"), func() func() { return far.Host.Cut(fault) }).tells(why)
				s.writeGuarded("m01")(s.bubble.NewScript("good").Line).wait().exits(0).within(11 * time.Second)
				s.wantFile("conf", "new")
			})
		})
	}
}

func TestChangeThatCutsOffSecondsAfterItsActionIsUndone(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		m := s.minion("m01")
		s.Await(1)
		s.write("conf", "old")
		apply := s.bubble.NewSlowScript("apply", 5*time.Second)
		c := s.writeGuarded("m01")(apply.Line)
		s.Until("apply runs", func() bool { return len(apply.Runs()) == 1 })
		s.bubble.Pass(5*time.Second + 8*time.Second) // The first part is the action's own time.
		heal := m.Host.Cut(memnet.Firewall)
		s.Until("apply runs again", func() bool { return len(apply.Runs()) == 2 })
		heal()
		c.wait().exits(3).tells("the change was undone")
		s.wantFile("conf", "old")
	})
}

func TestUndoFailsIfTheMachineStaysCutOff(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		m := s.minion("m01")
		s.Await(1)
		cutForLong := func() func() {
			heal := m.Host.Cut(memnet.Firewall)
			return func() { time.AfterFunc(50*time.Second, heal) }
		}
		s.cutOffBy(s.writeGuarded("m01"), cutForLong).tells("the undo failed", "within 30 s").lacks("undone: true")
	})
}

func TestGuardedChangeNeedsTheConnectionsThatComeIn(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		dialled := s.minion("m01")
		s.Await(1)
		dialled.stop()
		address := dialled.Host.Address(51234)
		dialled = s.minionWith("m01", minion.Config{Listen: address})
		s.root.do("machines set m01 address=" + address)
		low := s.sub("low")
		below := low.minion("low-1")
		s.Await(2)
		low.Await(1)

		s.cutOffBy(s.writeGuarded("m01"), func() func() { return dialled.Host.Cut(memnet.Firewall) }).tells("was undone")
		s.cutOffBy(s.writeGuarded("low"), func() func() { return low.Host.CutLink(below.Host.Host, memnet.Firewall) }).
			tells("no machine can connect to the overlord on this host")
		for _, machine := range []string{"m01", "low"} {
			s.write("conf", "old")
			s.writeGuarded(machine)(s.bubble.NewScript("good").Line).wait().exits(0)
		}
	})
}

func TestChangeThatCouldNotReconnectDoesNotBegin(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(1)[0].Host.Cut(memnet.Firewall)
		s.writeGuarded("m01")("false").wait().exits(3).tells("even before the change", "nothing was changed")
		s.wantFile("conf", "")
	})
}

func TestGuardedChangesTakeTurns(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(1)
		held := s.bubble.NewHeldScript("apply")
		first := s.writeGuarded("m01")(held.Line)
		s.Until("apply runs", func() bool { return len(held.Runs()) == 1 })
		second := s.root.start("call m01 file.write "+s.path("other")+" new", "apply="+held.Line)
		s.root.do("call m01 file.write " + s.path("plain") + " new").within(0)
		s.bubble.Pass(90 * time.Second)
		s.wantFile("other", "")

		held.Release()
		first.wait().exits(0)
		second.wait().exits(0)
	})
}

func TestOverlordWaitsForTheUndoOfAStoppedChange(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.startAgents(1)
		s.write("conf", "old")
		apply := "apply=" + s.bubble.NewSlowScript("apply", 40*time.Second).Line
		write := "call m01 file.write " + s.path("conf") + " new "
		s.root.try(write+"--timeout 10s", apply).exits(3).prints("undone: true")

		job := s.root.do(write+"--async", apply).word()
		s.bubble.Settle()
		s.root.try("job cancel " + job)
		s.root.try("job watch " + job).prints("undone: true")
		s.wantFile("conf", "old")
	})
}

func TestHungCommandOpensTheEventForACleanup(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.startAgents(1)
		s.write("conf", "old")
		job := s.root.do("call m01 file.write "+s.path("conf")+" new --async", "apply="+s.bubble.NewHeldScript("apply").Line)
		s.bubble.Pass(4 * time.Minute)
		s.root.ends(3, "job watch "+job.word()).tells("apply failed: not done within 2m", "the undo failed")
		s.wantFile("conf", "old")
		s.root.sees("events --open", "dominion.cleanup-files")

		noError(t, os.RemoveAll(s.path("m01/guarded")))
		s.bubble.Pass(2 * time.Minute)
		s.root.do("events --open").lacks("cleanup")
	})
}

func TestNextAgentUndoesAChangeBeforeItMakesAnother(t *testing.T) {
	for _, way := range []string{"call", "steps", "schedule"} {
		t.Run(way, func(t *testing.T) {
			simulate(t, func(_ *testing.T, s *site) {
				machine := s.startAgents(1)[0]
				s.write("conf", "old")
				apply := s.bubble.NewSlowScript("apply", 30*time.Second)
				list := s.write("list.yaml", fmt.Sprintf("- {call: file.write, with: {path: %s, content: new, apply: %q}}",
					s.path("conf"), apply.Line))
				var c *command
				switch way {
				case "call":
					c = s.writeGuarded("m01")(apply.Line)
				case "steps":
					c = s.root.start("steps " + list + " m01")
				default:
					s.passToMultiple(time.Hour)
					s.bubble.Pass(59 * time.Minute)
					s.root.do("schedule set conf m01 --every 1h --spread 0s --steps " + list)
					s.bubble.Pass(time.Minute)
				}
				s.Until("apply runs", func() bool { return len(apply.Runs()) == 1 })
				machine.Kill()
				s.minion("m01")
				s.Until("apply runs again", func() bool { return len(apply.Runs()) == 2 })
				s.wantFile("conf", "old")

				s.root.sees("call m01 test.ping", "m01")
				later := s.root.start("call m01 file.write " + s.path("other") + " new")
				s.bubble.Pass(10 * time.Second)
				s.wantFile("other", "")
				later.wait().exits(0)

				const why = "went down during the change; the change was undone"
				if c == nil {
					runs := s.root.sees("schedule show conf -o json", `"failed": 1`).word()
					s.root.try("job watch " + regexp.MustCompile(`"job": "(.*)"`).FindStringSubmatch(runs)[1]).tells(why)
					return
				}
				c.wait().exits(3).tells(why)
			})
		})
	}
}
