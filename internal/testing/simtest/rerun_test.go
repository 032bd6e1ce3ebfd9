package simtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/probe"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/memnet"
)

func TestRerunChecksWhereTheCallHasSucceeded(t *testing.T) {
	for _, line := range []string{"job rerun JOB", "run m* --batch 1 --healthy-for 20s --rerun JOB"} {
		t.Run(line, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				canary := s.startAgents(3)[0]
				c, change := s.root.startChange("run m* --batch 1 --healthy-for 20s")
				job := s.findNewestJob()
				s.root.do("job cancel " + job)
				c.wait().exits(3)
				s.root.try("job results -o jsonl "+job).prints(`"ran":"yes"`, `"cause":"unchecked"`)
				rerun := func() *command { return s.root.try(strings.Replace(line, "JOB", job, 1)+" --shell --", change.Line) }

				canary.failService("nginx.service")
				s.restart()
				s.Await(3)
				rerun().exits(1).tells("m01: ran, but then nginx.service failed", "nothing was sent", "--repeat")
				change.once(1)

				s.root.do("call m01 file.mkdir " + s.path("repair") + " --rerun " + job) // Other work reaches the machine.
				canary.Host.SetServices(func() probe.Report { return probe.Report{Outcome: probe.Checked} })
				rerun().exits(0).tells("the health check passes now")
				change.once(3)

				rerun()
				change.once(3)

				s.root.do("job rerun --repeat "+job+" --shell --", change.Line)
				if runs := change.Runs(); len(runs) != 4 {
					t.Errorf("with --repeat, the change has run on %q", runs)
				}
			})
		})
	}
}

func TestRerunLeavesOutWhereTheCallMayHaveRun(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		agent := s.startAgents(1)[0]
		change := s.heldLedger("change")
		job := s.root.do("run m01 --async --shell --", change.Line).word()
		s.Until("the change runs", func() bool { return len(change.Runs()) > 0 })
		agent.Kill()
		change.Release()
		s.minion("m01")
		s.root.try("job watch -o jsonl " + job).exits(3).prints(`"ran":"unknown"`)

		s.root.try("job rerun "+job+" --shell --", change.Line).exits(4).tells("left out m01", "--include-unknown")
		s.root.try("run m01 --rerun "+job+" --shell --", change.Line).exits(4).tells("left out m01")
		change.once(1)
		s.root.do("call m01 test.ping --rerun " + job).neverTells("left out")
		s.root.do("job rerun "+job+" --include-unknown --shell --", change.Line)
		if runs := change.Runs(); len(runs) != 2 {
			t.Errorf("with --include-unknown, the change has run on %q", runs)
		}
	})
}

func TestRerunTakesTheMachinesThatAMaintenanceLeftOut(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		change := s.ledger("change")
		s.root.do("maintenance set m02 --for 1h")
		s.root.do("run m* --shell --", change.Line)
		job := s.findNewestJob()
		s.root.do("job show "+job).prints("in maintenance", "m02", "job rerun")

		s.root.try("job rerun "+job+" --shell --", change.Line).exits(4).tells("in maintenance")
		s.root.do("maintenance end m02")
		s.root.do("job rerun "+job+" --shell --", change.Line)
		change.once(2)
	})
}

func TestRerunDoesNotSkipTheStepThatIsStillToBeDone(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		const list = "- {id: new, copy: conf, to: %s}\n- {call: file.mkdir, with: {path: %s}, if: steps.new.changed}"
		s.write("conf", "first")
		file := s.write("list.yaml", fmt.Sprintf(list, s.path("deployed"), s.path("missing/reloaded")))
		s.root.ends(3, "steps "+file+" m01")
		job := s.findNewestJob()

		const refusal = "step 2 is still to be done on m01, but would be skipped"
		s.root.do("job show " + job).prints("--steps FILE --from-failed")
		s.root.ends(2, "job rerun "+job+" --steps "+file).tells(refusal, "--from-failed")
		s.root.ends(2, "steps "+file+" m01 --rerun "+job).tells(refusal)

		s.write("conf", "second") // Now the first step changes something again.
		s.root.ends(3, "job rerun "+job+" --steps "+file).neverTells(refusal)
		job = s.findNewestJob()
		s.makeDir("missing")
		s.root.do("job rerun " + job + " --from-failed --steps " + file)
		if !fleettest.Exists(s.path("missing/reloaded")) {
			t.Error("the step that had failed has not run")
		}
	})
}

func TestRerunAfterARollbackBeginsAgain(t *testing.T) {
	for _, condition := range []string{"failed", `status.check != "ok"`, "steps.check.exists == false"} {
		rerunAfterRollback(t, condition)
	}
}

func rerunAfterRollback(t *testing.T, condition string) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		const list = `
- {id: new, call: file.write, with: {path: DIR/conf, content: new}}
- {id: check, call: file.stat, with: {path: DIR/checked}, until: result.exists, if: steps.new.changed}
- {call: file.write, with: {path: DIR/conf, content: old}, always: true, if: CONDITION}`
		file := s.write("list.yaml", strings.NewReplacer("DIR", s.dir, "CONDITION", condition).Replace(list))
		s.root.ends(3, "steps "+file+" m01")
		job := s.findNewestJob()
		s.write("checked", "")

		s.root.do("job show " + job).lacks("--from-failed")
		s.root.ends(2, "job rerun "+job+" --from-failed --steps "+file).tells("may have undone", "omit --from-failed")
		s.root.do("job rerun " + job + " --steps " + file)
		s.wantFile("conf", "new")
	})
}

func TestSecondRerunOfAJobLeavesOutWhatTheFirstHasDone(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.away("m02")
		s.away("m03")
		change := s.ledger("change")
		s.root.try("run m* --shell --", change.Line).exits(3)
		job := s.findNewestJob()
		rerun := func(job string) *command { return s.root.try("job rerun "+job+" --shell --", change.Line) }

		s.minion("m02")
		s.Await(2)
		s.root.ends(3, "call m* file.mkdir "+s.path("other")+" --rerun "+job) // Other work is no rerun.
		s.bubble.Pass(time.Second)
		rerun(job).exits(3)
		first := s.findNewestJob()
		s.minion("m03")
		s.Await(3)
		rerun(job).exits(0).tells("again on 1 machine: m03")

		rerun(job).exits(0).tells("nothing to rerun")
		rerun(first).exits(0).tells("nothing to rerun")
		s.root.try("run m* --rerun "+job+" --shell --", change.Line).exits(4)
		change.once(3)
	})
}

func TestCancellationIsKeptUntilItsMachineReturns(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		agent := s.startAgents(1)[0]
		work := s.heldLedger("work")
		job := s.root.do("run m01 --async --timeout 0 --shell --", work.Line).word()
		s.Until("the work runs", func() bool { return len(work.Runs()) > 0 })
		heal := agent.Host.Cut(memnet.Reset)
		s.root.ends(3, "job cancel "+job).prints("MAY RUN")
		s.root.ends(3, "job cancel -o json "+job).prints(`"may_run": [`, `"m01"`)

		s.restart()
		s.root.sees("status", "m01 may still run the stopped job")
		heal()
		s.bubble.Pass(2 * time.Minute)
		s.root.try("job results -o jsonl "+job).prints(`"late"`, "cancelled").lacks("did not wait")
		s.root.try("status").lacks("may still run")
	})
}
