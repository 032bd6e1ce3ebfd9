//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// A refusal is on the disk when the change that caused it has been answered, so the crash comes right after that.
func TestFleetRefusalSurvivesCrash(t *testing.T) {
	t.Parallel()
	for name, set := range map[string]func(s *site, targets string){
		"Policy": func(s *site, targets string) { s.setPolicy(bobMay(targets)) },
		"Group":  func(s *site, targets string) { s.root.do("group set web --dynamic " + targets) },
		"Start": func(s *site, targets string) {
			s.overlord.kill()
			s.write("policy.yaml", bobMay(targets))
			s.up()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := withPolicy(t, bobMay("@web"))
			low := s.sub(s, "low")
			own, below := s.minion("m02"), low.minion("low-1")
			s.minion("m01")
			s.await(3)
			low.await(1)
			s.root.do("map build")
			s.root.do("group set web m01,m02,low-1")
			bob, l := s.login("bob"), s.ledger("ran")
			timed := bob.do("run --delegate m02,low-1 --at +2h -- true").word()
			s.until("both keep the order", func() bool {
				return s.keepsTimed("m02", timed) && low.keepsTimed("low-1", timed)
			})
			staged := bob.do("run m01,m02 --canary 1 --confirm --async -- true").word()
			s.root.sees("job results "+staged, "m01")
			own.kill()
			below.kill()
			s.await(2)
			low.await(0)
			waiting := bob.waits("m02", l)

			set(s, "m01")
			set(s, "*")
			s.overlord.kill()
			low.overlord.kill()
			s.up()
			low.up()
			if !s.namesUnreached("m02", timed) || !s.namesUnreached("low-1", timed) {
				t.Fatalf("status says %q; want it to name m02 and low-1", s.noticesOf("unreached"))
			}
			s.minion("m02")
			low.minion("low-1")
			s.awaitDrop("m02", timed)
			low.awaitDrop("low-1", timed)
			s.neverRan(waiting, l, "denied: the policy")
			s.resultsOf(staged)
			s.neverRan(staged, l, "denied: the policy")
		})
	}
}

func TestFleetReplacedMachineDropsTimedOrder(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	old := s.minion("m01")
	s.await(1)
	job := s.orderTonight(s.root, "m01")
	old.stop()
	s.await(0)
	noError(t, os.Rename(filepath.Join(s.dir, "m01"), filepath.Join(s.dir, "former")))
	_, token := s.token("token", "--name", "m01", "--replace")
	s.minion("m01", "--token-file", token)
	s.await(1)
	s.root.run("job", "watch", job).exits(3).tells("the machine was replaced")
	s.overlord.kill()
	s.up()
	s.await(1)
	s.root.run("status").prints("m01 may still run the stopped job "+job, "the machine that was replaced")
	s.daemon("former", "minion", "--state", filepath.Join(s.dir, "former"), "--name", "m01",
		"--config", s.config, "--overlord", s.address)
	s.awaitDrop("former", job)
	s.root.sees("cert pending", "this key was replaced on")
}

func TestFleetHeldBackOrderRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	low := top.sub(top, "low")
	low.minion("low-1")
	low.await(1)
	top.root.do("map build")
	job := top.login("bob").do("run --delegate low-1 --batch 1 --at +2h -- true").tells("holds the order").word()
	top.root.do("cert revoke operator/bob")
	top.root.run("job", "watch", job).exits(3).tells("revoked", "it never started")
	if text := top.noticesOf("unreached"); text != "" {
		t.Errorf("status says %q; want no machine named", text)
	}
}

func TestFleetCancelNamesOrphanedCommand(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent, l := s.minion("m01"), s.ledger("ran")
	s.await(1)
	failed := s.root.do("run m01 --async -- false").word()
	s.root.run("job", "watch", failed).exits(3)
	s.root.run("job", "cancel", failed).exits(1).tells("nothing is running")
	job := s.root.do("run m01 --async --shell --", l.held()).word()
	s.until("the command runs", func() bool { return len(l.lines()) == 1 })
	agent.kill()
	s.minion("m01")
	s.root.run("job", "watch", job).exits(3)
	s.root.run("job", "cancel", job).exits(1).tells("may still be running on m01")
	l.release()
}
