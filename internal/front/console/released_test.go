//go:build system

package console

import (
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetConsoleOfAReleasedOverlord(t *testing.T) {
	t.Parallel()
	tree := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.LastRelease(t), Machines: 1})
	v := startConsole(t, Options{Conn: tree.Top.Conn})
	job, body := v.post("/order", "target=m1&method=test.ping&seen=m1&do=send")
	if job == "" {
		t.Fatal(body)
	}
	for path, text := range map[string]string{
		"/": "1 of 1 online", "/machines": "m1", "/machines/m1": "kernel", job: "ok: true", "/jobs": "test.ping",
		"/events": "No open events", "/map": "has no sub-overlord", "/audit": "enrolled",
		"/audit/1": "These hashes link", "/joining": "No pending requests",
	} {
		v.await(path, text)
	}
}
