//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// awaitShortSlot sleeps until a slot of --every 10s, so that the next is far away. An overlord awaits no machine for a
// slot within 4 s of the signature.
func awaitShortSlot() {
	time.Sleep(time.Until(time.Now().Truncate(10 * time.Second).Add(10 * time.Second)))
}

// patchFile is a file of steps: drain, a patch that waits for the test, check, and undrain with always.
type patchFile struct {
	s                            *site
	path                         string
	drain, patch, check, undrain *ledger
}

func (s *site) writePatchFile(name string) patchFile {
	p := patchFile{
		s: s, drain: s.ledger(name + ".drain"), patch: s.ledger(name + ".patch"), check: s.ledger(name + ".check"),
		undrain: s.ledger(name + ".undrain"),
	}
	const format = "- run: %s\n- {timeout: 1h, run: '%s'}\n- run: %s\n- {id: undrain, always: true, run: '%s'}\n"
	text := fmt.Sprintf(format, p.drain.command(0), p.patch.held(), p.check.command(0), p.undrain.command(0))
	p.path = s.write(name+".yaml", text)
	return p
}

func (p patchFile) awaitPatching(machines int) {
	p.s.t.Helper()
	p.s.until("the patch runs", func() bool { return len(p.patch.lines()) == machines })
}

// awaitStepsStopped waits until agents have been told of a stop that is final, or of one that is not.
func (s *site) awaitStepsStopped(isFinal bool, agents ...*daemon) {
	s.t.Helper()
	for _, agent := range agents {
		agent.awaitSaid("steps told to stop", fmt.Sprint(`"final":`, isFinal))
	}
}

// awaitMissingCleanup waits until status names exactly these machines, which may be none.
func (s *site) awaitMissingCleanup(machines string) {
	s.t.Helper()
	s.until("cleanup is missing on "+machines, func() bool {
		text := s.noticesOf("cleanup")
		return text == machines || strings.Contains(text, " on "+machines+";")
	})
}

func TestFleetMaintenanceUndrainsAcrossRestarts(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low := s.sub(s, "low")
	direct := s.minion("m01")
	low.minion("low-1")
	s.await(2)
	low.await(1)

	const all = " m01,low-1 --delegate"
	p := s.writePatchFile("patch")
	job := s.root.do("steps --async " + p.path + all).word()
	p.awaitPatching(2)
	s.root.do("maintenance --for 1h" + all).prints("on low-1,m01: the current step")

	// Neither the restarts nor the repeated stop make it final.
	s.overlord.kill()
	s.up()
	s.root.do("maintenance --for 2h" + all)
	direct.kill()
	s.minion("m01")
	p.patch.release()
	s.root.ends(3, "job watch "+job).tells("denied")
	p.undrain.once(2)
	p.check.once(0)
}

func TestFleetMaintenanceUndrainsDespiteRestarts(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	direct, low := s.minion("m01"), s.sub(s, "low")
	low.minion("low-1")
	s.await(2)
	low.await(1)
	s.root.do("map build")

	const all = " m01,low-1 --delegate"
	p := s.writePatchFile("patch")
	job := s.root.do("steps --async " + p.path + all).word()
	p.awaitPatching(2)
	s.root.do("maintenance --for 1h" + all).prints("on low-1,m01: the current step").lacks("NO CLEANUP")

	// Neither the restarts nor the repeated stop make it final.
	s.overlord.kill()
	s.up()
	s.root.do("maintenance --for 2h" + all)
	direct.kill()
	s.minion("m01")
	p.patch.release()
	s.root.ends(3, "job watch "+job).lacks("NO CLEANUP").tells("denied")
	p.undrain.once(2)
	p.check.once(0)

	s.root.do("maintenance --end" + all)
	s.root.do("job rerun " + job + " --steps " + p.path)
	s.root.do("status --strict")
}

func TestFleetDamagedTrailUndrainsOrOpensAnEvent(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "*")
	agents := map[string]*daemon{"zeros": s.minion("zeros"), "broken": s.minion("broken")}
	s.await(2)
	p, scheduled := s.writePatchFile("patch"), s.writePatchFile("scheduled")
	s.root.do("schedule set night broken --every 10s --steps " + scheduled.path)
	job := s.root.do("steps --async " + p.path + " *").word()
	p.awaitPatching(2)
	scheduled.awaitPatching(1)

	for name, agent := range agents {
		agent.kill()
		for _, path := range glob(t, filepath.Join(s.dir, name, "steps", "*"), 1) {
			trail := append(readFile(t, path), make([]byte, 300)...)
			if name == "broken" {
				trail[10] ^= 1
			}
			noError(t, os.WriteFile(path, trail, 0o600))
		}
		s.minion(name)
	}
	s.root.ends(3, "job watch "+job).tells("cleanup steps (always: true) will not run")
	p.undrain.once(1)
	s.awaitMissingCleanup("broken")
	s.until("the run has an event too", func() bool {
		return strings.Count(s.root.do("events --open").out.String(), "cleanup may be missing") == 2
	})

	scheduled.patch.release()
	s.root.sees("events", "cleanup is done")
	s.root.do("events --open").prints(job)
}

func TestFleetFinalStopsSayThatCleanupIsMissing(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 3)

	here := s.beginHeldSteps("m01")
	s.root.do("maintenance --here --for 1h --state "+filepath.Join(s.dir, "m01")).tells(here.job, "not even those")
	here.first.release()
	s.root.ends(3, "job watch "+here.job).prints("NO CLEANUP")

	twice := s.beginHeldSteps("m02")
	s.root.do("maintenance m02 --for 1h")
	s.root.do("job cancel --no-wait " + twice.job)
	s.until("the last step runs", func() bool { return len(twice.last.lines()) == 1 })
	s.root.do("job cancel " + twice.job).tells("no cleanup on m02")

	removed := s.beginHeldSteps("m03")
	s.root.do("minions remove m03").prints("NO CLEANUP", removed.job+" on m03")
	s.awaitMissingCleanup("m[01-03]")
	s.root.ends(2, "events close m01 dominion.maintenance").tells("closes automatically")
	s.root.do("events close m01,m03 -o json").prints(`"closed"`, here.job)
	s.awaitMissingCleanup("m02")
}

func TestFleetJobThatARestoreLostReportsItsCleanup(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.root.do("backup backup.tar.gz")
	h := s.beginHeldSteps("m01")
	s.root.do("maintenance --here --for 1h --state " + filepath.Join(s.dir, "m01"))
	s.lose()
	h.first.release()
	s.restore().exits(0)
	s.up()
	s.root.sees("events --open", "step 3 (command.shell) of job "+h.job+" did not run")
}

func TestFleetRejectNamesTheStepsOfTheRight(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	right := s.alice.do("request db1 command.* --for 1h --async -o json").readKey("id")
	s.bob.do("approve --yes " + right)
	p := s.writePatchFile("patch")
	job := s.alice.do("steps --async " + p.path + " db1").word()
	p.awaitPatching(1)

	s.bob.do("reject "+right).prints("NO CLEANUP", job+" on db1")
	s.awaitStepsStopped(true, s.named("db1"))
	p.patch.release()
	s.awaitMissingCleanup("db1")
	p.undrain.once(0)
}
