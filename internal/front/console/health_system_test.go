//go:build system

package console

import (
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetHealthAtAReleasedOverlordIsUnknown(t *testing.T) {
	t.Parallel()
	program.EachRelease(t, func(t *testing.T, commit string) {
		tree := fleettest.NewTree(t, fleettest.TreeConfig{
			Binary: program.Release(t, commit), Machines: 1, Config: "hooks: {dir: " + t.TempDir() + "}",
		})
		const why = " unknown the overlord's version is too old"
		startConsole(t, Options{Conn: tree.Top.Conn}).awaitUpdate("m1", "Events"+why, "Services"+why, "architecture")
	})
}
