//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetRemovingATargetRevokesItsMachinesInOneList(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 3)
	remove := []string{"machines", "remove", "m*", "-x", "m03", "--overlord-hosts", "--yes"}
	s.root.run(append(remove, "--dry-run")...).exits(0)
	s.root.run("ping", "m[01-03]").exits(0)

	s.root.run(remove...).exits(0).prints("removed 2 machines: m[01-02]")
	s.await(1)
	s.until("m03 has the list", func() bool {
		number, serials := s.revocations("m03")
		return number == 1 && serials == 2
	})
}
