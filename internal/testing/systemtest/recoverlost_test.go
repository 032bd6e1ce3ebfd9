//go:build system

package systemtest_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// Machines, operators and sub-overlords that were admitted after the backup have certificates that the store lacks.
func TestFleetRestoreRefusesWhomItDoesNotKnow(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	m01 := s.minion("m01")
	s.await(1)
	s.copyByHand()
	fred, low := s.login("fred"), s.sub(s, "low")
	agents := []*daemon{s.minion("m02"), s.minion("m03"), s.minion("m04")}
	s.await(5)
	s.root.do("cert revoke m02")
	m01.awaitSaid(`"number":1`)
	for _, d := range append(agents, s.overlord, low.overlord) {
		d.kill()
	}
	s.shell(putBackByHand + "; cd ..; rm -r m02; mv m03 first-m03")
	s.up()
	s.root.do("operator remove fred").prints("any such certificate will be revoked")
	s.root.do("cert revoke m04").prints("any such certificate will be revoked")
	s.root.sees("recover", "minion/m02")
	s.root.do("recover --confirm")

	fred.run("run", "m01", "--", "true").exits(1).tells("revoked")
	s.minion("m04")
	s.root.sees("cert list m04", "revoked")
	s.minion("m02") // It has a new key, and the autosign rule fits its name.
	s.root.sees("cert pending", "m02")
	s.root.do("minions").lacks("m02", "m04")
	s.root.run("cert", "revoke", "typo").exits(1).tells("no valid certificate")

	s.minion("m03")
	s.await(2)
	s.daemon("first-m03", "minion", "--state", s.dir+"/first-m03", "--name", "m03", "--config", s.config,
		"--overlord", s.address).awaitSaid("another key got its name")
	s.root.sees("run m03 -- echo served", "served")

	low.up()
	s.until("status names low", func() bool { return strings.Contains(s.noticesOf("restore"), "are refused: low") })
	s.root.do("cert revoke overlord/low").tells("may still run")
	s.root.sees("status", "may still run orders: low")
}

func TestFleetTerminalOpensOnAMachineThatEnrolledAfterTheBackup(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.root.do("backup backup.tar.gz")
	s.minion("m01")
	s.await(1)
	s.overlord.kill()
	s.restore("--replace").exits(0)
	s.up()
	s.root.do("recover --confirm --force")
	s.root.sees("audit list", "cert.adopt")
	s.login("alice").onTerminal("run", "-t", "m01", "--shell", "--", "echo $((6*7))").shows("42").exits(0)
}

func TestFleetSecondRestoreKeepsRefusals(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	away := s.minion("m01")
	s.await(1)
	away.stop()
	s.await(0)
	ran := s.ledger("ran")
	job := s.root.do("run m01 --async --wait-for 1h --shell --", ran.command(0)).word()
	s.write("empty.yaml", "{log_level: info}\n") // The restore has to add a key to this.
	s.root.do("backup backup.tar.gz")
	bob := s.login("bob")
	restore := func() {
		s.overlord.kill()
		s.restore("--replace").exits(0)
		s.up()
	}
	restore()
	s.root.do("cert revoke operator/bob")
	s.root.do("audit list").prints("restore.revoked")
	s.root.do("recover --confirm --force --keep " + job)
	s.root.do("job cancel --no-wait " + job)
	restore()
	s.root.run("recover", "--confirm", "--force", "--keep", job) // It may refuse to keep the job.
	s.root.do("recover --confirm --force")
	bob.run("token", "list").exits(1).tells("revoked")
	s.minion("m01")
	s.await(1)
	if r := s.resultsOf(job)["m01"]; !strings.HasPrefix(r.Reason, "cancelled") {
		t.Errorf("the job is %s on m01: %s; want cancelled", r.Status, r.Reason)
	}
	ran.once(0)
}

// The store that a restore replaces may be the only one to know of a revocation.
func TestFleetRestoreKeepsRevocationsOfTheReplacedStore(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	bob, m01, m02 := s.login("bob"), s.minion("m01"), s.minion("m02")
	s.await(2)
	s.root.do("backup backup.tar.gz")
	m01.stop()
	m02.stop()
	s.await(0)
	s.root.do("cert revoke operator/bob")
	s.overlord.kill()
	s.restore("--replace").exits(0).tells("revoked after the backup and remain revoked: 1")
	s.up()
	s.minion("m01").awaitSaid(`"number":1`)
	s.await(1)
	s.root.run("audit", "recover", "--confirm").exits(1).tells("only 1 of 2 machines")
	s.root.do("recover --confirm --force")
	bob.run("token", "list").exits(1).tells("revoked")
	s.root.do("audit verify")
	s.root.do("recover --confirm").prints("nothing is held")
}

func TestFleetMachineReturnsAfterTwoRestores(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low := s.sub(s, "low")
	away := low.minion("low-1")
	low.await(1)
	low.root.do("backup backup.tar.gz")
	away.stop()
	confirm := func() {
		_, file := s.token("token", "--role", "overlord", "--name", "low")
		low.root.do("recover --confirm --force --token-file " + file)
	}
	for range 2 {
		low.overlord.kill()
		low.restore("--replace").exits(0)
		low.up()
		confirm()
	}
	low.minion("low-1")
	low.until("status names low-1", func() bool { return strings.Contains(low.noticesOf("restore"), "low-1") })
	confirm()
	s.root.do("map build")
	s.root.do("run --delegate low-1 -- true")
}
