//go:build system

package systemtest_test

import (
	"syscall"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest/program"
)

// Streams follow the map through two sub-overlords, and reach a sub-overlord's own host.
func TestFleetStreamsBelow(t *testing.T) {
	t.Parallel()
	top, mid, low := tree(t, program.Today(t))
	top.root.run("map", "build").exits(0)
	alice, echo := top.login("alice"), ":"+echoServer(t)
	alice.run("connect", "--delegate=false", "low-1"+echo).exits(1).tells("--delegate")
	alice.shell().run("-c", "head -c 3000000 /dev/zero | dominion connect --delegate low-1"+echo+" | wc -c").
		exits(0).prints("3000006").tells("in the audit log of overlord/low")
	alice.run("connect", "--delegate", "low"+echo).exits(0).prints("hello").tells("in the audit log of overlord/mid")
	alice.run("connect", "mid"+echo).exits(0).prints("hello").tells("in the audit log of overlord/top")
	alice.run("ssh-config", "--delegate").exits(0).prints(" low-1 ", "--delegate=true %n:%p")
	recorded := alice.run("run", "-t", "--record", "--delegate", "low-1", "--", "echo", "far below").exits(0)
	alice.run("job", "replay", recordedJob(recorded.err.String())).exits(0).prints("far below")

	alice.hold("low-1"+echo, "--delegate").signal(syscall.SIGKILL)
	low.until("the tunnel of a killed command has ended", func() bool {
		open, err := low.conn.Jobs(t.Context(), client.JobFilter{Open: true})
		return err == nil && len(open) == 0
	})
	held := alice.hold("low-1"+echo, "--delegate")
	mid.overlord.stop()
	held.exits(1)
}
