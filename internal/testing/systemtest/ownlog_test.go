//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// The test does to the file what a power cut may do: it takes all that the agent has not synced.
func TestFleetPowerCutLosesNoRecordOfTheMachinesLog(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	s.root.do("call m01 agent.log") // A method that only reads syncs its record.
	file := filepath.Join(s.dir, "m01", "log", "00000000000000000000.log")
	synced, err := os.Stat(file)
	noError(t, err)

	for range 3 {
		s.root.do("run m01 -- true")
	}
	agent.kill()
	s.await(0)
	noError(t, os.Truncate(file, synced.Size()+30))

	agent = s.minion("m01")
	s.await(1)
	agent.awaitSaid("audit log restored from the journal", `"records":3`)
	s.root.do("audit verify --fleet")

	// The last release opens the journal, as after a rollback.
	s.root.do("run m01 -- true")
	agent.stop()
	s.await(0)
	s.binary = program.LastRelease(t)
	s.minion("m01")
	s.await(1)
	s.root.do("run m01 -- true")
	s.root.do("audit verify --fleet")
	if damaged, _ := filepath.Glob(filepath.Join(s.dir, "m01", "*", "damaged-*")); len(damaged) > 0 {
		t.Errorf("the agent has set aside %v", damaged)
	}
}
