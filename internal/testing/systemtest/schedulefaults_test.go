//go:build system

package systemtest_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// hourlyFleet has m01, and low-1 below a sub-overlord. Its clock stands just after a full hour.
type hourlyFleet struct {
	*site
	low    *site
	clock  *clock.Clock
	agents []*daemon
}

func startHourlyFleet(t *testing.T) *hourlyFleet {
	t.Parallel()
	f := &hourlyFleet{clock: clock.New(t, waitsDivided)}
	f.passToSlot()
	f.site = newSite(t, program.Clock(t), f.clock.Env())
	f.up("--autosign", "m*")
	f.low = f.sub(f.site, "low")
	f.startAgents()
	return f
}

func (f *hourlyFleet) passToSlot() {
	now := f.clock.Now()
	f.clock.Pass(now.Truncate(time.Hour).Add(time.Hour).Sub(now))
}

func (f *hourlyFleet) startAgents() {
	f.agents = []*daemon{f.minion("m01"), f.low.minion("low-1")}
	f.await(2)
	f.low.await(1)
}

func (f *hourlyFleet) killAgents() {
	for _, agent := range f.agents {
		agent.kill()
	}
	f.await(1)
	f.low.await(0)
}

func (f *hourlyFleet) awaitLogged(text string, times int) {
	f.t.Helper()
	for _, agent := range f.agents {
		f.until(text, func() bool { return strings.Count(agent.said(), text) >= times })
	}
}

// wantScheduledRuns waits for so many runs, and gives a wrong one the time to start.
func (s *site) wantScheduledRuns(l *ledger, want int) {
	s.t.Helper()
	s.until("the schedule has run", func() bool { return len(l.lines()) >= want })
	time.Sleep(2 * time.Second)
	if got := len(l.lines()); got != want {
		s.t.Fatalf("%s has %d runs; want %d", l.path, got, want)
	}
}

// copyMachines copies the state directories from one suffix to another.
func (f *hourlyFleet) copyMachines(from, to string) {
	for _, dir := range []string{f.dir + "/m01", f.low.dir + "/low-1"} {
		f.shell(fmt.Sprintf("rm -rf %[1]s%[3]s; cp -a %[1]s%[2]s %[1]s%[3]s", dir, from, to))
	}
}

func (f *hourlyFleet) snapshotMachines() {
	f.killAgents()
	f.copyMachines("", ".copy")
	f.startAgents()
}

// prepareHold takes a snapshot of the overlord. The function puts it back, and waits for the hold.
func (s *site) prepareHold(peers int) (revert func()) {
	s.overlord.stop()
	s.shell("cp -a overlord overlord.copy")
	s.up()
	s.await(peers)
	return func() {
		s.overlord.stop()
		s.shell("cp overlord/store.mark overlord.copy; rm -r overlord; mv overlord.copy overlord")
		s.up()
		s.awaitHold()
		s.await(peers)
	}
}

// startWithReleasedAgent returns a site whose m01 has version 0.3.0, and a function that starts that agent.
func startWithReleasedAgent(t *testing.T) (s *site, start func() *daemon) {
	t.Parallel()
	s = startSite(t, program.Today(t), 0)
	released := *s
	released.binary = program.Release(t, program.Release030)
	return s, func() *daemon {
		defer s.await(1)
		return released.minion("m01")
	}
}

func TestFleetSchedulesNameWhatAReleasedAgentLacks(t *testing.T) {
	night.Only(t)
	s, start := startWithReleasedAgent(t)
	agent := start()
	slow, undrained := s.ledger("slow"), s.ledger("undrained")
	file := s.write("patch.yaml", fmt.Sprintf("- {run: [sh, -c, %q]}\n- {run: [sh, -c, %q], always: true}\n",
		slow.held(), undrained.command(0)))
	s.root.do("schedule set patch m01 --every 10s --steps " + file)
	s.root.sees("schedule show patch", "may repeat a run after a snapshot").prints("skips the cleanup steps")
	revert := s.prepareHold(1)

	s.until("the run has begun", func() bool { return len(slow.lines()) > 0 })
	s.root.do("maintenance m01 --for 1h")
	agent.awaitSaid("steps told to stop")
	slow.release()
	s.root.sees("events --open", "cleanup")
	undrained.once(0)
	s.root.do("maintenance m01 --end")
	s.root.do("schedule set later m01 --every 1h test.ping")
	agent.awaitSaid("later")

	revert()
	dropped := strings.Count(agent.said(), "schedule dropped")
	s.root.run("schedule", "stop", "patch").prints("MAY RUN", "m01")
	s.root.ends(1, "schedule stop later").tells("MAY RUN", "m01")
	if strings.Count(agent.said(), "schedule dropped") != dropped {
		t.Error("the agent has dropped a schedule during the hold")
	}
}

func TestFleetRevertedReleasedAgentRepeatsNoRun(t *testing.T) {
	night.Only(t) // The release follows only the real clock.
	s, start := startWithReleasedAgent(t)
	agent, ran := start(), s.ledger("ran")
	slot := time.Now().UTC().Add(90 * time.Second).Truncate(time.Minute)
	s.root.do("schedule set patch m01 --zone UTC --shell --cron", slot.Format("4 15 * * *"), "--", ran.command(0))
	agent.stop()
	s.shell("cp -a m01 m01.copy")
	agent = start()
	time.Sleep(time.Until(slot))
	s.root.sees("schedule show patch", "1 ok; job")

	agent.stop()
	s.shell("rm -r m01; mv m01.copy m01")
	start()
	s.until("m01 has the schedule again", func() bool { return strings.Count(agent.said(), "schedule taken") == 2 })
	s.wantScheduledRuns(ran, 1)
}

// awaitStoredStart waits until an overlord knows of a first scheduled run, which no command shows.
func (s *site) awaitStoredStart() {
	s.until("the overlord has stored the start", func() bool {
		out, _ := exec.Command("sqlite3", "-readonly", s.state+"/store.db", "SELECT * FROM meta").Output()
		return strings.Contains(string(out), "schedule_slots/")
	})
}

func TestFleetRevertDuringARunReportsMissingCleanup(t *testing.T) {
	f := startHourlyFleet(t)
	p := f.writePatchFile("patch")
	f.root.do("schedule set patch * --every 1d --steps " + p.path)
	f.awaitLogged("schedule taken", 1)
	f.snapshotMachines()
	f.clock.Pass(f.clock.Now().Truncate(24 * time.Hour).Add(24 * time.Hour).Sub(f.clock.Now()))
	p.awaitPatching(2)
	f.awaitStoredStart()
	f.low.awaitStoredStart()

	f.killAgents()
	f.copyMachines(".copy", "")
	f.startAgents()
	f.root.do("schedule stop patch")
	f.clock.Pass(2 * time.Hour)
	f.awaitMissingCleanup("low-1,m01")
	p.drain.once(2)

	f.root.do("minions rename m01 m02")
	f.awaitMissingCleanup("low-1,m02")
	f.root.ends(1, "events close m02 dominion.cleanup-typo").tells("no open event")
	f.root.do(regexp.MustCompile(`events close m02 \S+`).FindString(f.root.do("events --open").out.String()))
	f.awaitMissingCleanup("low-1")
}
