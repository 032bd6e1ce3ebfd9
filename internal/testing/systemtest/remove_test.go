//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetRemovingATargetAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Released(t), 3)
	s.install(program.Today(t))
	remove := []string{"machines", "remove", "m*", "-x", "m03", "--overlord-hosts", "--yes"}
	s.root.run(append(remove, "--dry-run")...).exits(1).tells("too old")
	s.root.run("ping", "m[01-03]").exits(0)

	// The agents go on running the released program.
	s.overlord.stop()
	s.up()
	s.await(3)
	s.root.run(remove...).exits(0).prints("removed 2 machines: m[01-02]")
	s.await(1)
	s.until("m03 has the list", func() bool {
		number, serials := s.revocations("m03")
		return number == 1 && serials == 2
	})
}
