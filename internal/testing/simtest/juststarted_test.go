package simtest

import (
	"testing"
	"time"
)

func TestCommandsWaitForThePeersOfARestartedOverlord(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startOwningTree(top)
		for _, line := range []string{"run * -- true", "run m01 -- true", "ping *", "func m* ping", "status"} {
			top.restart()
			top.root.do(line).within(3*time.Second).lacks("AWAY", "UNREACHABLE")
			top.root.do(line).within(100 * time.Millisecond)
			time.Sleep(time.Minute)
		}
	})
}

func TestWaitForPeersEndsSoonAfterTheStart(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.start(1)
		lost := top.minion("m02")
		top.Await(2)
		time.Sleep(time.Minute)
		top.Down()
		lost.stop()
		top.Up()

		top.root.ends(3, "run * -- true").within(3100 * time.Millisecond).prints("m01")
		top.root.ends(3, "run * -- true").within(100 * time.Millisecond)
	})
}
