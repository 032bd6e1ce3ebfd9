//go:build system

package systemtest_test

import (
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
)

// plannedSite is a site at which a release plans work, and today's program does it. The machine m01 copies files, m02
// gets a maintenance, and e1 and e2 are ephemeral.
type plannedSite struct{ *storedFleet }

// Ephemeral machines, planned maintenances, paused schedules, and steps that copy with delete outlast an upgrade. Each
// takes effect at its time, and not before.
func TestFleetUpgradeKeepsPlans(t *testing.T) {
	storedCase{name: "plans", since: "0.4.0", fill: fillPlans, check: checkPlans}.run(t)
}

func fillPlans(f *storedFleet) {
	s := plannedSite{f}
	s.startTop("")
	s.startAgent(s.site, "m01")
	s.startAgent(s.site, "m02")
	s.await(2)

	s.storeCopies()
	s.storeEphemeralMachines()
	s.root.do("maintenance set m02 --at +2h --for 1d --reason switch")
}

func checkPlans(f *storedFleet) {
	s := plannedSite{f}
	s.plantFiles("scheduled")
	s.plantFiles("timed")
	s.upgradeTop()
	for _, name := range []string{"m01", "m02", "e1"} {
		s.startAgent(s.site, name)
	}
	s.await(3)

	s.checkEphemeralMachines() // Several slots of the paused schedule pass meanwhile.
	s.checkPausedSchedule()
	s.wantUntouched("timed")
	s.root.do("run m02 -- true")

	s.passTwoHours()
	s.root.do("job watch " + s.recall("timed"))
	s.awaitDeployed("timed")
	s.checkMaintenanceBegins()
}

// storeCopies leaves a paused schedule and a timed order. Afterwards only they have the source of their copies.
func (s plannedSite) storeCopies() {
	s.shell("mkdir site scheduled timed; echo new >site/index")
	s.root.do("schedule set deploy m01 --every 10s --steps", s.writeCopyStep("scheduled"))
	s.root.do("schedule pause deploy")

	job := s.remember("timed", s.root.do("steps "+s.writeCopyStep("timed")+" m01 --at +2h").word())
	s.until("m01 keeps the order", func() bool { return s.keepsTimed("m01", job) })
	s.shell("rm -r site")
}

func (s plannedSite) writeCopyStep(dir string) (path string) {
	to := filepath.Join(s.dir, dir)
	return s.write(dir+".yaml", "- {copy: site/., to: "+to+", with: {delete: true, spare: [/uploads]}}")
}

func (s plannedSite) storeEphemeralMachines() {
	pool := s.createPool(nil, s.root, "--name e* --ephemeral 1m --label role=web")
	s.remember("token", pool.file)
	s.agents["e1"] = pool.start("e1")
	s.agents["e2"] = pool.start("e2")
}

// The machine that is gone is retired, and the release's token gives its name to a successor.
func (s plannedSite) checkEphemeralMachines() {
	successors := &pool{site: s.site, clock: s.clock, file: s.recall("token")}
	s.root.do("machines e2").prints("ephemeral")
	successors.awaitRetired("e2")
	if n := s.countRecords("minion.retire", "e2"); n != 1 {
		s.t.Errorf("the retirement of e2 has %d records; want 1", n)
	}

	successors.startAs("e2", "successor")
	s.await(4)
	s.root.do(`call * test.ping -o json --where labels.role=="web"`).account("e1", "e2")
	for _, name := range []string{"e1", "e2"} {
		if m := s.machine(name); !m.GetEphemeral() {
			s.t.Errorf("%s is %v; want an ephemeral machine", name, m)
		}
	}
}

func (s plannedSite) checkPausedSchedule() {
	s.root.do("schedule show deploy").prints("paused")
	s.wantUntouched("scheduled")

	s.root.do("schedule resume deploy")
	s.awaitDeployed("scheduled")
	s.root.do("schedule stop deploy")
}

// passTwoHours stops the overlord meanwhile, so that no session times out during a later command.
func (s plannedSite) passTwoHours() {
	s.overlord.stop()
	s.clock.Pass(2 * time.Hour)
	s.up()
}

func (s plannedSite) checkMaintenanceBegins() {
	s.root.sees("machines m02", "maintenance")
	s.root.ends(4, "run m02 -- true").tells("in maintenance", "by root (switch)")
}

// plantFiles gives a destination one file to replace, one to delete, and one to spare.
func (s plannedSite) plantFiles(dir string) {
	s.shell("cd " + dir + "; mkdir uploads; echo old >index; touch extra uploads/photo")
}

func (s plannedSite) wantUntouched(dir string) {
	s.t.Helper()
	s.shell("cd " + dir + "; grep -x old index; ls extra uploads/photo")
}

func (s plannedSite) awaitDeployed(dir string) {
	s.t.Helper()
	s.until(dir+"/extra is deleted", func() bool { return !fleettest.Exists(filepath.Join(s.dir, dir, "extra")) })
	s.shell("cd " + dir + "; grep -x new index; ls uploads/photo")
}
