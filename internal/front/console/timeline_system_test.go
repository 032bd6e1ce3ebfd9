//go:build system

package console

import (
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetOutcomeOfAReleasedOverlordIsUnknown(t *testing.T) {
	t.Parallel()
	tree := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Release(t, program.Release050), Machines: 1})
	v := startConsole(t, Options{Conn: tree.Top.Conn})
	v.post("/order", "target=m1&method=test.ping&seen=1&do=send")
	v.await("/jobs?machine=m1&method=test.ping", "1 ok")
	v.wantJobRows("/jobs?machine=m1&method=test.ping", [2]string{"unknown", "1 ok"})
}
