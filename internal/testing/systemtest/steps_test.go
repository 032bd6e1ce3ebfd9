//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// heldSteps is a list whose first step waits for the test, and so does its last, which has always.
type heldSteps struct {
	job                 string
	first, second, last *ledger
}

func (s *site) beginHeldSteps(machine string, flags ...string) heldSteps {
	h := heldSteps{first: s.ledger(machine + ".1"), second: s.ledger(machine + ".2"), last: s.ledger(machine + ".3")}
	text := fmt.Sprintf("- {timeout: 1h, run: '%s'}\n- run: %s\n- {timeout: 1h, always: true, run: '%s'}\n",
		h.first.held(), h.second.command(0), h.last.held())
	h.job = s.root.do("steps --async "+s.write(machine+".yaml", text)+" "+machine, flags...).word()
	s.until("the first step runs", func() bool { return len(h.first.lines()) == 1 })
	return h
}

func TestFleetOnlyAlwaysFollowsACrash(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	h := s.beginHeldSteps("m01")
	trail, err := os.ReadFile(filepath.Join(s.dir, "m01/steps", h.job))
	if err != nil || strings.Contains(string(trail), "command") {
		t.Errorf("the trail is missing or not encrypted: %v", err)
	}
	agent.kill()
	h.last.release()
	s.minion("m01")
	s.root.ends(3, "job watch "+h.job).prints("unknown", "not run", "done")
	h.first.once(1)
	h.second.once(0)
	h.last.once(1)
	s.root.do("call m01 agent.log").prints("step 1 of 3", "step 3 of 3")
}

func TestFleetSecondCancellationEndsAlways(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.do("map build")
	for _, machine := range []string{"m01", "low-1"} {
		h := s.beginHeldSteps(machine, "--delegate")
		s.root.start("job", "cancel", h.job)
		s.until("the last step runs", func() bool { return len(h.last.lines()) == 1 })
		s.root.do("job cancel " + h.job)
		s.root.ends(3, "job watch "+h.job).prints("step 3 of 3", "stopped twice")
		h.second.once(0)
	}
}

func TestFleetLargeFilesOfStepsNeedNoOverlord(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	first, content := s.ledger("first"), strings.Repeat("# a line\n", 30_000)
	s.write("large", content)
	s.write("large.sh", "#!/bin/sh\n"+content+"echo ran >"+s.dir+"/ran\n")
	text := fmt.Sprintf("- run: %s\n- {copy: large, to: %s/copy}\n- script: large.sh\n", first.held(), s.dir)
	job := s.root.do("steps --async", s.write("steps.yaml", text), "m01").word()
	s.until("the first step runs", func() bool { return len(first.lines()) == 1 })
	s.overlord.kill()
	first.release()
	s.until("the last step has run", func() bool { return len(s.ledger("ran").lines()) == 1 })
	if got, err := os.ReadFile(s.dir + "/copy"); string(got) != content {
		t.Errorf("the copy has %d bytes: %v", len(got), err)
	}
	s.up()
	s.root.do("job watch " + job)
	s.until("the files are removed", func() bool { left, _ := os.ReadDir(s.dir + "/m01/steps"); return len(left) == 0 })
}

func TestFleetOneDeniedStepMeansNone(t *testing.T) {
	t.Parallel()
	const lacksOne = "- {operators: bob, methods: [agent.*, command.*], targets: '*'}\n"
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+s.write("policy.yaml", lacksOne)))
	s.minion("m01")
	s.minion("m02", "--config", s.write("m02.yaml", "policy: "+s.write("own.yaml", lacksOne)))
	s.await(2)
	bob, ran := s.login("bob"), s.ledger("ran")
	file := s.write("steps.yaml", "- {always: true, run: "+ran.command(0)+"}\n- {call: test.ping, if: 'false'}\n")
	bob.ends(1, "steps "+file+" m01").tells("may not call test.ping")
	bob.ends(1, "schedule set x m01 --every 10s --steps "+file).tells("may not call test.ping")
	s.setPolicy("- {operators: bob, methods: [test.ping, command.*], targets: '*'}\n")
	bob.ends(3, "steps "+file+" m02").tells("denied", "test.ping")
	bob.ends(1, "schedule set x m02 --every 10s --steps "+file).prints("unable", "test.ping")
	ran.once(0)
	bob.do("steps " + file + " m01")
	ran.once(1)
}
