//go:build system

package systemtest_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/program"
)

// forgetOneJob starts the site's only machine, and reverts it to a snapshot from before a job.
func (s *site) forgetOneJob() {
	s.t.Helper()
	state, agent := filepath.Join(s.dir, "m01"), s.minion("m01")
	s.await(1)
	agent.stop()
	s.await(0)
	if out, err := exec.CommandContext(s.t.Context(), "cp", "-a", state, state+".old").CombinedOutput(); err != nil {
		s.t.Fatal(err, string(out))
	}

	agent = s.minion("m01")
	s.await(1)
	s.root.do("run m01 -- true")
	agent.stop()
	s.await(0)
	if err := errors.Join(os.RemoveAll(state), os.Rename(state+".old", state)); err != nil {
		s.t.Fatal(err)
	}
}

func TestFleetOperatorExplainsARevertedMachine(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.forgetOneJob()
	agent, alice := s.minion("m01"), s.login("alice")
	s.await(1)
	alice.ends(1, "audit verify --fleet").prints("does not have that job").tells("audit explain m01")
	alice.ends(2, "audit explain m01").tells("(command.run)", "add --answers 1")
	alice.ends(1, "audit explain m01 --since "+time.Now().Format(time.RFC3339Nano)).tells("has no missing results")
	alice.do("audit explain m01 --answers 1 --comment T-17")
	alice.do("audit verify --fleet").prints("m01 was reverted and lost 1 result", "operator alice", "T-17").
		tellsNothing()
	alice.do("audit list --method agent.explain").prints("alice")

	agent.stop()
	s.await(0)
	s.forgetOneJob()
	s.minion("m01")
	s.await(1)
	alice.ends(1, "audit verify --fleet").prints("lost 1 result").tells("1 difference")
}

func TestFleetStatusShowsTheHoldOfASubOverlord(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	top.up("--name", "top")
	mid := top.sub(top, "mid")
	low := mid.sub(top, "low")
	low.minion("low-1")
	low.await(1)
	mid.await(1)
	top.await(1)
	top.root.do("status --strict --delegate").lacks("unknown")
	top.root.do("group set web low-1").tellsNothing()
	top.root.do("group set web low-1,typo").tells("not enrolled: typo")

	low.overlord.stop()
	restore := low.backUp()
	low.up()
	low.root.do("group set later low-1")
	low.overlord.stop()
	restore()
	low.up()
	top.root.sees("status --delegate", "mid/low: restore: the store was restored")
	top.root.do("status --delegate")
	top.root.ends(3, "status --strict --delegate").prints("SUB-OVERLORD", "next there: dominion recover")
}

func TestFleetChangeWhileTheInventoryIsOffHasNoCause(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent, file := s.observedMinion("m01"), s.write("watched", "one")
	s.root.do("call m01 track.add", file)
	s.root.do("call m01 agent.inventory")
	agent.stop()
	s.await(0)

	agent = s.minion("m01", "--config", s.write("off.yaml", "inventory: off"))
	s.await(1)
	s.root.do("run m01 -- chmod 604", file)
	agent.stop()
	s.await(0)

	s.observedMinion("m01")
	s.root.do("changes m01 files --limit 1").prints("-> 0604", "while no record was kept")
	s.root.do("run m01 -- chmod 640", file)
	s.root.do("call m01 agent.inventory")
	s.root.do("changes m01 files --limit 1").prints("-> 0640", "during job")
}
