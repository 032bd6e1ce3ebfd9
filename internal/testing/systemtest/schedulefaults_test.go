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

// awaitStoredStart waits until an overlord knows of a first scheduled run, which no command shows.
func (s *site) awaitStoredStart() {
	s.until("the overlord has stored the start", func() bool {
		const query = "SELECT id FROM schedule_slots_rows"
		out, _ := exec.Command("sqlite3", "-readonly", s.state+"/store.db", query).Output()
		return len(out) > 0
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
	f.clock.Pass(6 * time.Hour) // Each of the four steps may take an hour.
	f.awaitMissingCleanup("low-1,m01")
	p.drain.once(2)

	f.root.do("minions rename m01 m02")
	f.awaitMissingCleanup("low-1,m02")
	f.root.ends(1, "events close m02 dominion.cleanup-typo").tells("no open event")
	f.root.do(regexp.MustCompile(`events close m02 \S+`).FindString(f.root.do("events --open").out.String()))
	f.awaitMissingCleanup("low-1")
}
