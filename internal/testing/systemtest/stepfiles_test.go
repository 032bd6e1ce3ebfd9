//go:build system

package systemtest_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

// prepareUnchangedStep copies a new tree to TREE.copy, and returns a steps file that does the same.
func prepareUnchangedStep(s *site, files int) (file, tree string) {
	tree = writeRandomTree(s, files, 4000)
	file = s.write("steps.yaml", fmt.Sprintf("- {copy: %s, to: %[1]s.copy}\n", tree))
	s.root.do("steps " + file + " m01")
	s.shell("diff -r " + tree + " " + tree + ".copy")
	return file, tree
}

func TestFleetStepFetchesOnlyWhatTheMachineLacks(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	file, tree := prepareUnchangedStep(d.site, 500)
	for _, c := range []struct {
		damage    string
		mostTrips int
		mostBytes int64
	}{{"true", 5, 100e3}, {"rm 1? && cp 2 3", 6, 150e3}, {"rm *", 15, 2200e3}} {
		got := delay.Counts{RoundTrips: math.MaxInt}
		for try := 0; try < 3 && got.RoundTrips > c.mostTrips; try++ { // A heartbeat may add a round trip.
			d.shell("cd " + tree + ".copy && " + c.damage)
			got = countOver(d.agentLink, 50*time.Millisecond, 0, func() { d.root.do("steps " + file + " m01") })
			d.shell("diff -r " + tree + " " + tree + ".copy")
		}
		t.Logf("figure: after %q, a step takes %d round trips and %d bytes", c.damage, got.RoundTrips, got.Down)
		if got.RoundTrips > c.mostTrips || got.Down > c.mostBytes {
			t.Fatalf("want at most %d round trips and %d bytes", c.mostTrips, c.mostBytes)
		}
	}
}

func TestFleetStepNeedsNoOverlordForFilesThatAnEarlierStepDestroys(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	_, tree := prepareUnchangedStep(s, 50)
	first, last := s.ledger("first"), s.ledger("last")
	text := fmt.Sprintf(
		"- run: %s\n- run: cd %s.copy && cat 1 >2 && rm 3*\n- {copy: %[2]s, to: %[2]s.copy}\n- run: %s\n",
		first.held(), tree, last.command(0))
	s.root.do("steps --async", s.write("steps.yaml", text), "m01")
	s.until("the first step runs", func() bool { return len(first.lines()) == 1 })
	s.overlord.kill()
	first.release()
	s.until("the last step has run", func() bool { return len(last.lines()) == 1 })
	s.shell("diff -r " + tree + " " + tree + ".copy")
}

func TestFleetStepsKeepToASmallStateDirectory(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.minion("m01", "--state", smalldisk.New(t, "10m"))
	s.await(1)
	s.shell("head -c 12M /dev/urandom >large && cp large copy")
	stepsAfter := func(command string) string {
		text := fmt.Sprintf("- run: cd %s && %s\n- {copy: large, to: %[1]s/copy}\n", s.dir, command)
		return "steps " + s.write("steps.yaml", text) + " m01"
	}
	for _, command := range []string{"true", "rm copy"} {
		s.root.do(stepsAfter(command))
		s.shell("cmp large copy")
	}

	s.shell("truncate -s 7M large")
	s.root.ends(3, stepsAfter("touch ran")).tells("no space left", "no step has run")
	s.shell("test ! -e ran && truncate -s 1M large")
	s.root.do(stepsAfter("true"))
	s.shell("cmp large copy")
}
