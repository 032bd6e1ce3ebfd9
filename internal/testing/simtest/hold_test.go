package simtest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/memnet"
)

func TestSnapshotRevivesNoStoppedSchedule(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.root.do("schedule set bad m01 --every 300d -- true")
		s.root.do("schedule set good m01 --every 300d -- true")
		revert := s.snapshotOverlord()
		s.root.do("schedule stop bad")
		revert()

		s.root.do("recover").prints("schedule.end schedule/bad, by local/root", "good to be stopped").lacks("sign bad")
		s.root.do("recover -o json").prints(`"dominion schedule sign good"`, `"schedule/bad"`)
		out := s.root.do("recover --confirm").
			prints("bad stopped", "schedule show bad", "schedule sign good").out.String()
		s.Until("the machine has no schedule", func() bool { return !s.keepsSchedule("m01") })

		for _, next := range regexp.MustCompile(`dominion (schedule .*)`).FindAllStringSubmatch(out, -1) {
			s.root.do(next[1])
		}
		s.root.do("schedule show good").prints("active")
		s.root.do("schedule show bad").lacks("active")
		s.root.do("schedule sign bad").prints("stopped after the backup").tells("stays paused")
	})
}

func TestBrakesPassASubOverlordOnHold(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		low.minion("low-1")
		low.minion("low-2")
		low.Await(2)
		s.root.do("map build")
		orderTimed := func(machine string) string {
			job := s.root.do("run --delegate " + machine + " --at +30m -- true").word()
			s.Until("the machine has the order", func() bool { return low.keepsTimed(machine, job) })
			return job
		}

		timed := orderTimed("low-1")
		orderTimed("low-2")
		revert := low.snapshotOverlord()
		lost := s.beginHeldSteps("low-1", "--delegate")
		s.root.do("maintenance --delegate low-2 --for 1h --reason disk") // Only this refusal gives the snapshot away.

		// The machine's result can reach the top before the sub-overlord has recorded the refusal.
		low.root.sees("audit list --action parent.refusal", "parent.refusal")
		s.bubble.Settle()

		// The top must not give the order again before the sub-overlord has noticed its snapshot.
		address := s.machine("low").GetAddress()
		heal := s.Host.Cut(memnet.Silence)
		revert()
		heal()
		s.Until("the sub-overlord has a new session", func() bool { // At first the top still counts the dead one.
			m := s.machine("low")
			return m.GetConnected() && m.GetAddress() != address
		})

		s.root.do("job cancel --no-wait " + lost.job).lacks("MAY RUN")
		lost.awaitCleanup(s)
		s.root.do("maintenance --delegate low-1 --for 1h --reason disk").lacks("MAY RUN")
		s.Until("the timed order is dropped", func() bool { return !low.keepsTimed("low-1", timed) })
	})
}

func TestHoldKnowsThatJobsWentOnAfterTheBackup(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.away("m03")
		s.away("m04")
		restarted := s.minion("m02")
		s.Await(2)
		waiting, lost := s.heldLedger("waiting"), s.heldLedger("lost")
		waitingJob := s.root.do("run m03 --wait-for 1h --async --shell --timeout 1h --", waiting.Line).word()
		resumed := s.beginHeldSteps("m02")
		revert := s.snapshotOverlord()

		s.minion("m03")
		slow := s.minion("m04")
		s.Await(4)
		lostJob := s.root.do("run m01,m04 --async --shell --timeout 1h --", lost.Line).word()
		restarted.Kill()
		restarted = s.minion("m02")
		s.Until("all run", func() bool { return len(waiting.Runs())+len(lost.Runs())+len(resumed.last.Runs()) == 4 })
		s.root.do("group set some m01")
		heal := slow.Host.Cut(memnet.Silence)
		revert()
		s.Await(3)

		s.root.do("job cancel " + waitingJob).prints("told to end on 1 machine: m03").lacks("never starts")
		s.root.do("job cancel " + lostJob).prints("1 machine: m01").tells("repeat the command")
		heal()
		s.Await(4)
		s.root.do("job cancel " + lostJob).prints("m04")
		s.root.do("recover").lacks(resumed.job + ", ordered")
		if restarted.saidOf("steps told to stop", resumed.job) {
			t.Error("the hold has stopped the steps of a held job")
		}
	})
}

func TestPauseArrivesDuringAHold(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.root.do("schedule set older m01 --every 300d test.ping")
		s.root.do("backup backup.tar.gz")
		s.root.do("schedule set newer m01 --every 300d test.ping")
		s.restoreInPlace()
		s.Await(1)

		s.root.do("schedule pause older")
		s.root.do("schedule pause newer")
		s.Until("the machine has dropped both", func() bool { return !s.keepsSchedule("m01") })
		s.root.try("schedule resume older").exits(1).tells("dominion recover")

		s.root.do("recover --confirm")
		s.root.try("schedule resume newer").exits(1).tells("is in the state restored")
		s.root.do("schedule sign newer").tells("stays paused")
		s.root.do("schedule resume newer")
		s.Until("the machine has it again", func() bool { return s.keepsSchedule("m01") })
	})
}

func TestRestoredScheduleNamesOfflineMachines(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		s.root.do("schedule set x m01 --every 300d -- true")
		s.root.do("backup backup.tar.gz")
		s.Kill()
		s.restore("--replace").exits(0)
		s.Up()
		s.root.ends(3, "recover --confirm --force").prints("MAY RUN on m01")
		s.root.sees("schedule show x", "restored").prints("m01: has not reported")
	})
}

func TestRulesStopBelowASubOverlordOnHold(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.start(0)
		low := top.sub("low")
		low.minion("low-1")
		top.root.do("rule set * one --when true")
		top.root.do("rule set * two --when true")
		low.awaitRules("low-1", "one", "two")
		low.root.do("backup backup.tar.gz")
		low.restoreInPlace()

		top.root.do("rule remove * one")
		low.awaitRules("low-1", "two")
		top.root.do("rule remove * two")
		low.awaitRules("low-1")
	})
}

func TestRestoreFinishesAnInterruptedRename(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.minion("m05")
		s.Await(2)
		s.root.do("group set db m01")
		s.write("m01/new-root", "{") // So the agent ends before it connects under its new name.
		s.root.do("minions rename m01 m02 --async")
		s.Until("the agent has ended", agent.HasEnded)
		s.root.do("backup backup.tar.gz")

		noError(t, os.Remove(s.path("m01/new-root")))
		s.minion("m01")
		s.root.do("minions rename m05 m06") // The backup knows nothing of this one.
		s.Until("both old names are revoked", func() bool { return s.countRevocations("m01") == 2 })

		s.restoreInPlace()
		s.Await(2)
		s.root.sees("recover", "minion/m01").prints("rename", "m02")
		s.root.do("recover --confirm")
		s.Until("the old name has left its group", func() bool {
			groups := s.root.do("group list").word() // In between, the group has both names, which are folded.
			return strings.Contains(groups, "m02") && !strings.Contains(groups, "m01")
		})
		s.root.do("call @db test.ping").prints("m02")
		s.root.do("call * test.ping").prints("m[02,06] (2)")
	})
}
