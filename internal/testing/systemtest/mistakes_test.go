//go:build system

package systemtest_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetFollowedLogNamesAMachineThatWasRestarted(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	killed, stopped := s.minion("m02"), s.minion("m03")
	s.await(3)
	c := s.root.start("call", "m*", "log.tail", s.write("followed.log", "first\n"), "--follow")
	c.awaitPrints("m01: first")
	c.awaitPrints("m02: first")
	c.awaitPrints("m03: first")

	stopped.stop()
	c.awaitTells("m03: stopped following the log because the agent is stopping")
	killed.kill()
	s.minion("m02")
	c.awaitTells("m02: stopped following the log")
	c.signal(syscall.SIGINT)
	<-c.done
}

func TestFleetQuietWriteStillWarnsOfABrokenConfiguration(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	config := s.write("own.yaml", cheapInventory())
	s.minion("m01", "--config", config)
	s.await(1)
	s.root.run("call", "m01", "-q", "file.append", config, "content=module_push: true").exits(3).
		prints("would not come back")
}

func TestFleetPythonWarnsOfLikelyMistakes(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	modules, err := filepath.Abs("../../../clients/python")
	noError(t, err)
	s.python(modules).run("-c", `
import dominion
fleet = dominion.Client(force=True)
print(fleet.call("*", "test.ping", exclude="m10,x*").results().keys(), fleet.set_labels("*", {"a": "b"}))
fleet.set_labels("*", {"a": None})
`).exits(1).prints("['m01']) ['m01']").tells("did you mean m01?", `no machine matches "x*"`, "cannot be None")
}
