//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetRenamedMachineKeepsWhatItHad(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "db1", "--config", s.write("overlord.yaml", "store: "+pgtest.New(t).Database()))
	agent := s.observedMinion("db1")
	s.root.do("group set db db1")
	s.root.do("label set db1 rack=a3")
	s.root.do("rule set db always --when true --every 1s")
	s.root.do("call db1 track.add", s.write("watched", ""))
	s.root.do("maintenance db1 --for 1h --reason disk")
	s.root.do("minions rename db1 db2 --during-maintenance").tells("db1 is now db2")
	s.root.do("minions --fields name,groups,labels,note -o csv").prints("db2,db,rack=a3", "disk").lacks("db1")
	s.root.do("group list").lacks("db1")
	s.root.do("maintenance db2 --end")
	s.root.sees("events db2 --open", "always")
	s.root.sees("changes db2 files", "during job")
	s.root.do("minions remove db1")

	agent.kill()
	s.overlord.kill()
	s.up()
	s.minion("db1")
	s.await(1)
	s.root.do("minions rename db2 db3")
	_, token := s.token("token", "--name", "db1", "--replace")
	s.minion("successor", "--name", "db1", "--token-file", token)
	s.await(2)
	s.root.do("call db1 test.ping")
	s.root.do("job list --machine db3").prints("track.add").lacks("test.ping")
	s.root.do("audit verify --fleet")
}

func TestFleetRenameHarmsNoOtherMachine(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	policy := s.write("policy.yaml", "- {operators: bob, methods: 'agent.*', targets: 'm*'}")
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+policy))
	s.minion("m01")
	s.minion("m02")
	s.await(2)
	bob := s.login("bob")
	bob.ends(3, "minions rename m01 db1").tells("the right on both names")
	bob.ends(3, "minions rename m01 m02").tells("has the name m02")
	bob.ends(3, "call m* agent.rename m03").tells("only one machine")
	bob.ends(1, "move 127.0.0.1:1").tells("may not call overlord.move")
	job := s.root.do("run m01 --at +1h -- true").word()
	bob.ends(3, "minions rename m01 m03").tells(job)
	s.root.do("job cancel " + job)

	// The machine gets its certificate, and cannot keep it.
	blocker := filepath.Join(s.dir, "m01", "renamed")
	noError(t, os.Mkdir(blocker, 0o700))
	bob.ends(3, "minions rename m01 m03")
	s.root.do("call * test.ping")
	noError(t, os.Remove(blocker))
	bob.do("minions rename m01 m03")
	s.root.do("minions rename m03 db1")
	s.root.do("call * test.ping").prints("db1,m02 (2)")
}

func TestFleetRenameReachesEveryLevel(t *testing.T) {
	t.Parallel()
	top, mid, _ := tree(t, program.Today(t))
	top.root.do("map build")
	top.root.do("label set low-1 env=prod")
	mid.root.do("label set low-1 row=7")
	top.root.ends(3, "minions rename --delegate low-1 top-1").tells("has the name top-1")
	top.root.ends(3, "minions rename mid centre").tells("a sub-overlord cannot be renamed")
	top.root.do("minions rename --delegate low-1 low-9")
	top.root.run("call", "--delegate", "low-*", "test.ping").exits(0).prints("low-9: ok")
	top.root.ends(3, "minions rename top-1 low-9").tells("has the name low-9")
	top.root.do("map build")
	top.root.do(`call --delegate * test.ping --where labels.env=="prod"&&labels.row=="7"`).prints("low-9: ok")
	top.root.do("label list").lacks("low-1")
	top.root.ends(3, "job list --machine low-9").prints("agent.rename")
}

func TestFleetFollowsItsOverlordToANewAddress(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent, sub, old := s.minion("m01"), s.sub(s, "dc2"), s.address
	s.await(2)
	alice, bob, next := s.login("alice"), s.login("bob"), freeport.Address(t, "tcp")
	s.root.do("maintenance m01 --for 1h")
	alice.ends(3, "move "+sub.address+" --dry-run").tells("a different overlord (dc2)")
	alice.do("move " + freeport.Address(t, "tcp")) // This address is a mistake.
	alice.do("move "+next).prints("dc2,m01", "reached: false", old)
	s.overlord.stop()
	s.up()
	bob.do("status")

	s.overlord.stop()
	s.address = next
	s.up()
	agent.awaitSaid("the old address is no longer used")
	agent.kill()
	s.agent("m01", "--overlord", old)
	alice.sees("call * test.ping", "dc2,m01 (2): ok")
	bob.do("status --overlord " + next)
	sub.root.sees("status", next)
	bob.do("move "+next+" m01").prints("changed: false", "reached: true").lacks(old)
}

func TestFleetOlderMoveDoesNotUndoANewerOne(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.root.do("move " + s.address + " m01")
	s.minion("m00")
	s.await(2)
	mistake := s.root.do("call m* agent.move overlord", freeport.Address(t, "tcp"), "--batch=1", "--confirm", "--async").word()
	s.root.sees("job show "+mistake, "waits for confirmation")
	s.root.do("move " + s.address + " m01").prints("changed: false")
	s.root.do("job resume " + mistake)
	s.root.ends(3, "job watch "+mistake).tells("m01", "a later job")
}

func TestFleetRevocationReachesAnUnfinishedRename(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	policy := s.write("own.yaml", "- {operators: '*', methods: '*', targets: '*'}")
	agent := s.minion("m01", "--config", s.write("m01.yaml", "policy: "+policy))
	s.await(1)
	noError(t, os.Rename(policy, policy+".away"))
	s.root.ends(3, "minions rename m01 m02").tells("would fail to restart")
	noError(t, os.Rename(policy+".away", policy))
	damaged := s.write("m01/new-root", "{") // So the agent ends before it connects under its new name.
	s.root.do("minions rename m01 m02 --async")
	s.until("the agent has ended", agent.hasEnded)
	s.root.do("minions").prints("m01", "m02")
	s.root.do("cert revoke m01")
	s.root.sees("audit list", "the rename of m01 has not finished")
	noError(t, os.Remove(damaged))
	s.minion("m01").awaitSaid("this key was revoked")
}
