//go:build system

package systemtest_test

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/internal/testing/fleettest/clock"
)

// lifeScenes are the actions that bring a machine or an overlord into a rare state, and out of it again. Chance would
// miss some, so a life is dealt its scenes, and takes them at random moments.
var lifeScenes = []func(*life) bool{
	(*life).cloneMachine,
	(*life).revertMachine,
	(*life).revertOverlord,
	(*life).renameMachine,
	(*life).interruptSteps,
	(*life).holdOverlord,
	(*life).missSlot,
	(*life).skipCleanup,
	(*life).replaceEphemeral,
}

func isAnyMachine(*modelMachine) bool  { return true }
func isNoWitness(m *modelMachine) bool { return m.name != witness }

// copyState copies the state directory of a running daemon at one moment, as a snapshot of its disk does.
func (s *site) copyState(d *daemon, from, to string) {
	d.freeze()
	s.shell("rm -rf " + to + "; cp -a " + from + " " + to)
	d.signal(syscall.SIGCONT)
}

// revertState kills a daemon, and replaces its state directory with the copy STATE-snapshot.
func (s *site) revertState(d *daemon, state string) {
	d.kill()
	s.shell("rm -r " + state + "; mv " + state + "-snapshot " + state)
}

// withdrawSchedule takes the schedule away in a random way.
func (l *life) withdrawSchedule() {
	switch l.rand.IntN(3) {
	case 0:
		l.stopSchedule(l.root)
	case 1:
		l.pauseSchedule(l.root)
	default:
		l.revoke(l.scheduleBy)
	}
}

// cloneMachine starts a copy of a machine. Neither may run the schedule, and both have to hear a stop.
func (l *life) cloneMachine() bool {
	m := l.pickScheduled(isNoWitness)
	if m == nil {
		return false
	}

	l.tell("clone %s", m.name)
	l.awaitResults()
	s := l.siteOf(m)
	s.copyState(l.agents[m], m.name, "clone")
	clone := l.launchAgent(m, "clone")
	s.root.sees("status", "CLONED")
	m.cloned = true
	l.forbidOn(m, "its machine was cloned", func(c *modelCall) bool { return c.atMachine })
	l.settle()
	l.until("the clone has given up its work", func() bool {
		isArmed, _ := l.readTimetable(s.dir + "/clone")
		return !isArmed && !hasFiles(s.dir, "clone/timed/[0-9a-f]*")
	})

	if l.rand.IntN(3) > 0 {
		l.withdrawSchedule()
		l.settle()
	}
	l.passTime()
	l.settle()

	l.tell("switch the clone off")
	clone.kill()
	s.forgetClones(l.clock)
	m.cloned = false
	return true
}

// forgetClones lets time pass until the overlord believes that its clones are gone, which takes some minutes.
func (s *site) forgetClones(c *clock.Clock) {
	passed := time.Duration(0)
	s.until("the overlord forgets the clones", func() bool {
		if passed < 20*time.Minute {
			passed += 2 * time.Minute
			c.Pass(2 * time.Minute)
			time.Sleep(300 * time.Millisecond)
		}
		return !strings.Contains(s.root.run("status").out.String(), "CLONED")
	})
}

// revertMachine takes a machine back to the time before its last run.
func (l *life) revertMachine() bool {
	m := l.pickScheduled(isNoWitness)
	if m == nil {
		return false
	}

	l.tell("take a snapshot of %s", m.name)
	l.awaitResults()
	s := l.siteOf(m)
	s.copyState(l.agents[m], m.name, m.name+"-snapshot")
	l.passTime()
	l.settle()
	l.awaitResults()

	switch l.rand.IntN(3) {
	case 0:
		l.killOverlord()
	case 1:
		l.setSchedule(l.scheduleBy, "")
	}
	l.settle()
	l.awaitAnswers(m)

	l.tell("revert %s", m.name)
	s.revertState(l.agents[m], m.name)
	m.off, m.reverted = true, true
	l.awaitSessions()
	l.switchOn(m)
	m.off = false
	l.settle()
	l.awaitResults()
	return true
}

// awaitAnswers waits until the overlord knows the results of the orders that a machine has run.
func (l *life) awaitAnswers(m *modelMachine) {
	for _, c := range l.allCalls {
		if c.on == m && c.begun && c.timed && !c.staged {
			l.until(c.String()+" has a result", func() bool { return !l.siteOf(m).awaits(c) })
		}
	}
}

// revertOverlord takes the top back to the time before a stop. Only the machines can tell it so.
func (l *life) revertOverlord() bool {
	if l.pickScheduled(isAnyMachine) == nil {
		return false
	}

	l.tell("take a snapshot of the top")
	l.copyState(l.overlord, "overlord", "overlord-snapshot")
	[]func(*user){l.stopSchedule, l.pauseSchedule}[l.rand.IntN(2)](l.root)
	l.settle()

	l.tell("revert the top")
	l.revertToHold()
	l.awaitSessions()
	l.awaitSchedules()
	l.endHold(l.site, l.rulesBy)
	return true
}

// revertToHold reverts an overlord to its snapshot, and returns when it serves on hold.
func (s *site) revertToHold() {
	s.revertState(s.overlord, "overlord")
	s.launch()
	s.root.sees("recover", "noticed at")
}

// holdOverlord takes the schedule away while an overlord is on hold. Its backup may be older than the schedule.
func (l *life) holdOverlord() bool {
	s, name := l.pickOverlord()
	if s == l.low && l.subCut || l.pickScheduled(isAnyMachine) == nil {
		return false
	}
	if l.backups[s] == nil || l.rand.IntN(2) == 0 {
		l.backUpBy(s, name, l.rand.IntN(3))
	}

	l.beginHold(s, name)
	l.root.sees("schedule list", "hourly")
	l.withdrawSchedule()
	l.awaitSchedules()
	l.endHold(s, l.backedUpRulesBy)
	return true
}

// renameMachine wants a machine to keep its schedule: the rename is refused until the target covers the new name.
func (l *life) renameMachine() bool {
	m := l.pickScheduled(func(m *modelMachine) bool { return m.name != witness && !m.below })
	if m == nil {
		return false
	}
	l.cancelJobsOn(m)

	renamed := m.name + "r"
	l.tell("try to rename %s", m.name)
	l.admin.ends(3, "minions rename "+m.name+" "+renamed).tells("hourly")
	l.setSchedule(l.scheduleBy, "*")
	l.settle()

	l.tell("rename %s", m.name)
	l.admin.do("minions rename " + m.name + " " + renamed)
	l.switchOff(m) // The tests find a state directory and a log by the machine's name.
	l.shell("mv " + m.name + " " + renamed + "; cp " + m.name + ".log " + renamed + ".log")
	m.name = renamed
	l.mapRenamed()
	l.awaitSessions()
	l.switchOn(m)
	m.off = false
	l.settle()
	return l.passTime()
}

// mapRenamed adds new names to the top's map, which lacks them after a rename or a restore.
func (l *life) mapRenamed() {
	for _, m := range l.machines {
		if strings.HasSuffix(m.name, "r") && !m.removed {
			l.root.run("map", "build", "--append") // It reports a sub-overlord that is cut off.
		}
	}
}

// connectRenamed brings the renamed machines back. A backup from before the rename learns a name only from its machine.
func (l *life) connectRenamed() {
	isMissing := func(m *modelMachine) bool { return strings.HasSuffix(m.name, "r") && !m.removed && !l.reaches(m) }
	for slices.ContainsFunc(l.machines, isMissing) && (l.mendNetwork() || l.startAgent()) {
		l.settle()
	}
}

// cancelJobsOn leaves no job open that waits for a machine.
func (l *life) cancelJobsOn(m *modelMachine) {
	for _, c := range l.allCalls {
		if c.on == m && l.awaits(c) {
			c.must = false
			l.cancelJobOf(c)
			l.until(c.String()+" has a result", func() bool { return !l.awaits(c) })
		}
	}
	l.settle()
}

func (l *life) beginMaintenance(m *modelMachine) {
	l.tell("begin a maintenance of %s", m.name)
	l.root.change("maintenance --delegate --for 3d " + m.name)
	m.inMaintenance = true
	l.forbidOn(m, "its machine was in maintenance", func(*modelCall) bool { return true })
}

func (l *life) finishMaintenance(m *modelMachine) {
	l.tell("finish the maintenance of %s", m.name)
	l.root.change("maintenance --delegate --end " + m.name)
	m.inMaintenance = false
}

// missSlot keeps a machine off during the whole of its maintenance. It must not make up the run.
func (l *life) missSlot() bool {
	m := l.pickScheduled(isNoWitness)
	if m == nil {
		return false
	}

	l.switchOff(m)
	l.settle()
	l.beginMaintenance(m)
	l.settle()
	l.passTime()
	m.owesSlot = false
	l.settle()
	l.finishMaintenance(m)
	for l.settle(); m.off; l.settle() {
		l.startAgent()
	}
	return true
}

// interruptSteps begins a short maintenance between two steps. The machine has to be undrained.
func (l *life) interruptSteps() bool {
	m := l.pickScheduled(func(m *modelMachine) bool { return !m.narrow })
	if m == nil {
		return false
	}

	l.stopDuringDrain(m, []string{"drain", "undrain"}, func() { l.beginMaintenance(m) })
	l.finishMaintenance(m)
	return true
}

// skipCleanup revokes the operator between two steps. The machine stays drained, and an event has to say so.
func (l *life) skipCleanup() bool {
	m := l.pickScheduled(func(m *modelMachine) bool { return !m.narrow })
	if m == nil {
		return false
	}

	l.stopDuringDrain(m, []string{"drain"}, func() { l.revoke(l.scheduleBy) })
	l.root.sees("events --open "+m.name, "cleanup")
	return true
}

// stopDuringDrain calls stop during the first step of an order or a scheduled run, and checks which steps have run.
func (l *life) stopDuringDrain(m *modelMachine, want []string, stop func()) {
	l.awaitResults()
	gate := l.ledger("gate-" + m.name)
	l.write("gate-"+m.name, "")
	if l.rand.IntN(2) == 0 {
		l.tell("%s drains %s", l.scheduleBy.name, m.name)
		l.users[l.scheduleBy].do("steps --delegate --async " + l.writeSteps("ordered") + " " + m.name)
	} else {
		l.passTime()
		l.settle()
	}
	l.until(m.name+" is drained", func() bool { return len(gate.lines()) > 0 })
	trails, err := os.ReadDir(l.stateOf(m) + "/steps")
	noError(l.t, err)

	stop()
	l.settle()
	for _, trail := range trails {
		l.until(m.name+" has heard the stop", func() bool {
			return l.agents[m].saidOf("steps told to stop", trail.Name()) || !hasFiles(l.stateOf(m), "steps/"+trail.Name())
		})
	}

	gate.release()
	l.until("the steps are over", func() bool { return !hasFiles(l.stateOf(m), "steps/[0-9a-f]*") })
	if got := gate.lines(); !slices.Equal(got, want) {
		l.t.Errorf("%s ran the steps %q; want %q", m.name, got, want)
	}
	l.shell("rm gate-*")
}
