package simtest

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/memnet"
)

// period is the time between two slots. It is short, because each idle minute costs CPU time.
const period = 3 * time.Minute

// scheduledFleet has m01, and low-1 below a sub-overlord. Its clock starts at a slot.
type scheduledFleet struct {
	*site
	low    *site
	agents []*agent
}

func startScheduledFleet(s *site) *scheduledFleet {
	s.start(0)
	f := &scheduledFleet{site: s, low: s.sub("low")}
	f.startAgents()
	return f
}

func (f *scheduledFleet) passToSlot() { f.passToMultiple(period) }

func (f *scheduledFleet) startAgents() {
	f.agents = []*agent{f.minion("m01"), f.low.minion("low-1")}
	f.Await(2)
	f.low.Await(1)
}

func (f *scheduledFleet) killAgents() {
	for _, agent := range f.agents {
		agent.Kill()
	}
	f.Await(1)
	f.low.Await(0)
}

// setSchedule returns when both machines have a schedule that writes to a ledger.
func (f *scheduledFleet) setSchedule(name, ledgerName string) *ledger {
	l, before := f.ledger(ledgerName), strings.Count(f.agents[0].Host.Log(), "schedule taken")
	f.root.do("schedule set "+name+" * --every "+period.String()+" --shell --", l.Line)
	f.awaitLogged("schedule taken", before+1)
	return l
}

func (f *scheduledFleet) awaitLogged(text string, times int) {
	f.t.Helper()
	for _, agent := range f.agents {
		f.Until(text, func() bool { return strings.Count(agent.Host.Log(), text) >= times })
	}
}

// wantScheduledRuns waits for so many runs, and gives a wrong one the time to start.
func (s *site) wantScheduledRuns(l *ledger, want int) {
	s.t.Helper()
	s.Until("the schedule has run", func() bool { return len(l.Runs()) >= want })
	s.bubble.Pass(10 * time.Second)
	if got := len(l.Runs()); got != want {
		s.t.Fatalf("%q has %d runs; want %d", l.Line, got, want)
	}
}

// snapshotMachines copies the state of both machines. revert kills their agents, and puts the copies back.
func (f *scheduledFleet) snapshotMachines() (revert func()) {
	f.killAgents()
	revertOne, revertOther := f.agents[0].Host.Snapshot(), f.agents[1].Host.Snapshot()
	f.startAgents()

	return func() {
		f.killAgents()
		revertOne()
		revertOther()
	}
}

// startClone starts a second agent with a copy of a machine's state.
func (s *site) startClone(name string) *agent {
	state := s.path(name + ".copy")
	noError(s.t, exec.Command("cp", "-a", s.path(name), state).Run())
	return s.minionWith(name, minion.Config{State: state})
}

func TestRevertedMachineRepeatsNoKnownRun(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		ran := f.setSchedule("patch", "ran")
		revert := f.snapshotMachines()
		f.passToSlot()
		f.root.sees("schedule show patch", "2 ok; job")
		f.root.do("schedule sign patch")

		revert()
		f.startAgents()
		f.wantScheduledRuns(ran, 2)

		revert()
		f.Down()
		f.low.Down()
		f.minion("m01")
		f.low.minion("low-1")
		f.Until("both repeat the run without an overlord", func() bool { return len(ran.Runs()) == 4 })

		f.Up()
		f.low.Up()
		for _, machine := range []string{"m01", "low-1"} {
			advice := "events close " + machine + " repeated-patch"
			f.root.sees("events --open -o json", "dominion "+advice)
			f.root.do(advice)
		}
		f.root.do("events --open").lacks("repeated-patch")
		f.root.do("audit list").prints("schedule.repeated")
	})
}

func TestSchedulePausesOnBothClones(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Presence.After = settings.Duration(time.Minute) // An overlord waits so long for a clone to return.
		f := startScheduledFleet(s)
		ran := f.setSchedule("tick", "ran")
		clones := []*agent{f.startClone("m01"), f.low.startClone("low-1")}
		f.awaitLogged("schedule dropped", 1)
		for _, clone := range clones {
			clone.awaitSaid("schedule dropped")
		}
		f.root.sees("schedule show tick", "low-1,m01: paused while two machines")
		f.passToSlot()
		f.wantScheduledRuns(ran, 0)

		for _, clone := range clones {
			clone.Kill()
		}
		f.bubble.Pass(time.Minute)
		f.awaitLogged("schedule taken", 2)
		f.wantScheduledRuns(ran, 0)
		f.passToSlot()
		f.wantScheduledRuns(ran, 2)
	})
}

func TestOfflineMachineSkipsSlotOfItsMaintenance(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		ran := f.setSchedule("patch", "ran")
		f.root.do("map build")
		f.killAgents()
		f.low.Down()
		f.root.ends(3, "maintenance m01,low-1 --delegate --for 210s")
		f.Down()
		f.bubble.Pass(4 * time.Minute)

		f.Up()
		f.low.Up()
		f.startAgents()
		f.awaitLogged("the machine was in maintenance", 1)
		f.passToSlot()
		f.wantScheduledRuns(ran, 2)
	})
}

func TestPlannedMaintenanceSkipsSlotsWhileTheOverlordsAreDown(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		ran := f.setSchedule("patch", "ran")
		f.root.do("map build")
		f.root.do("maintenance set m01,low-1 --delegate --at +4m --for 3m") // It covers the second slot.
		f.Down()
		f.low.Down()

		for _, runs := range []int{2, 2, 4} {
			f.passToSlot()
			f.wantScheduledRuns(ran, runs)
		}
	})
}

func TestRecoverReturnsWhenTheSchedulesHaveStopped(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		ran := f.setSchedule("patch", "ran")
		f.setSchedule("gone", "gone")
		revert := f.prepareHold(2)
		f.root.do("schedule remove gone")
		revert()

		f.root.sees("recover", "patch to be stopped").prints("schedule.end schedule/gone", "unless you repeat it")
		f.root.do("recover --confirm --force").prints("patch stopped on").lacks("MAY RUN")
		f.Kill()
		f.passToSlot()
		ran.once(0)
	})
}

func TestRecoverNamesTheMachinesThatMayStillRunASchedule(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		f.setSchedule("patch", "ran")
		revert := f.prepareHold(2)
		f.root.do("label set m01 lost=yes")
		revert()
		f.root.sees("recover", "patch to be stopped")
		f.low.Down()

		f.root.ends(3, "recover --confirm --force").prints("patch stopped on m01:", "MAY RUN on low-1")
	})
}

func TestRestoreStopsAndReturnsLaterSchedules(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		wrong := f.setSchedule("old", "wrong")
		revert := f.prepareHold(2)
		corrected, bad := f.setSchedule("old", "corrected"), f.setSchedule("bad", "bad")
		f.setSchedule("newer", "newer")
		revert()

		f.root.sees("recover", "newer to be stopped").prints("old to be stopped", "bad to be stopped")
		f.root.do("schedule stop bad")
		f.awaitLogged("the overlord withdrew the schedule", 1)
		f.Kill()
		f.Up()
		f.Await(2)
		f.passToSlot()
		f.wantScheduledRuns(corrected, 2)

		f.root.do("recover --confirm --force").lacks("bad stopped")
		f.root.sees("status", "newer has ended because the overlord was restored").lacks("bad has ended")
		f.root.sees("schedule show newer", "2 ok")
		f.root.do("audit list --limit 1000").prints("schedule.returned")
		f.root.do("schedule sign old")
		f.awaitLogged("schedule taken", 5)
		f.passToSlot()
		f.wantScheduledRuns(corrected, 4)
		wrong.once(0)
		bad.once(0)
	})
}

func TestHeldSubPassesOnlyTheBrakes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		f.root.do("map build")
		revert := f.low.prepareHold(1)
		kept, bad, fresh := f.setSchedule("kept", "kept"), f.setSchedule("bad", "bad"), f.ledger("fresh")
		revert()
		f.Await(2)

		f.root.do("schedule stop bad")
		f.root.do("schedule set fresh low-* --every "+period.String()+" --shell --", fresh.Line)
		f.root.sees("schedule show fresh", "overlord/low is in a restore hold")
		f.passToSlot()
		f.wantScheduledRuns(kept, 2)

		f.root.do("maintenance low-1 --delegate --for 2h")
		f.Until("low-1 knows of its maintenance", func() bool {
			state, _ := os.ReadFile(f.low.dir + "/low-1/schedules/state")
			return strings.Contains(string(state), "rest_until")
		})
		f.passToSlot()
		f.wantScheduledRuns(kept, 3)
		bad.once(0)
		fresh.once(0)
	})
}

func TestRunAfterARemovalShowsTheMachineThatReportsLast(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		f := startScheduledFleet(s)
		f.root.do("schedule set patch * --every " + period.String() + " -- false")
		f.awaitLogged("schedule taken", 1)
		healFirst := f.agents[0].Host.Cut(memnet.Silence)
		healLast := f.agents[1].Host.Cut(memnet.Silence)
		f.root.ends(3, "schedule remove patch")
		f.passToSlot()
		f.bubble.Pass(10 * time.Second)

		healFirst()
		listed := f.root.sees("job list -o json", `"job"`).out.String()
		job := regexp.MustCompile(`"job": ?"([^"]+)"`).FindStringSubmatch(listed)[1]
		healLast()
		f.root.sees("schedule show patch", "2 failed")
		for _, format := range []string{"text", "json", "jsonl", "csv"} {
			f.root.ends(3, "job results "+job+" -o "+format).prints("m01", "low-1")
		}
		f.root.try("job results -o jsonl " + job).prints(`"late":{"machine":"low-1","status":"failed"`)

		steps := f.write("steps.yaml", "- run: [false]\n")
		f.root.try("job rerun --from-failed --delegate --steps " + steps + " " + job).tells("from step 1: low-1,m01")
	})
}
