//go:build system

package console

import (
	"slices"
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetConsoleOfAReleasedOverlord(t *testing.T) {
	t.Parallel()
	program.EachRelease(t, func(t *testing.T, commit string) {
		tree := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Release(t, commit), Machines: 1})
		v := startConsole(t, Options{Conn: tree.Top.Conn})
		job, body := v.post("/order", "target=m1&method=test.ping&seen=1&do=send")
		if job == "" {
			t.Fatal(body)
		}
		mapText, proofText := "too old", "too old"
		if slices.Contains(program.ReleasesSince(t, program.Release030), commit) {
			mapText, proofText = "has no sub-overlord", "These hashes link"
		}
		for path, text := range map[string]string{
			"/": "1 of 1 online", "/machines": "m1", "/machines/m1": "kernel", job: "ok: true", "/jobs": "test.ping",
			"/events": "No open events", "/map": mapText, "/audit": "enrolled", "/audit/1": proofText,
			"/joining": "No pending requests",
		} {
			v.await(path, text)
		}
	})
}
