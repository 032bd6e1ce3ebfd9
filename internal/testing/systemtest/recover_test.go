//go:build system

package systemtest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

func (s *site) shell(script string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", script)
	cmd.Dir = s.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// copyByHand makes a backup of the running overlord without dominion backup.
func (s *site) copyByHand() {
	s.t.Helper()
	s.shell(`cd overlord; tar -cf ../keys.tar ca log.key tls.* operator.* checkpoint; sqlite3 store.db '.backup ../copy.db'`)
}

const putBackByHand = `cd overlord; rm -f store.db-wal store.db-shm; tar -xf ../keys.tar; cp ../copy.db store.db`

func (s *site) awaitHold() {
	s.t.Helper()
	s.until("the overlord is on hold", func() bool {
		return strings.Contains(s.root.run("status").out.String(), "RESTORE")
	})
	s.root.run("status").exits(3)
}

// Whichever way an older store comes back, nothing that was refused after its backup comes back with it.
func TestFleetRestoreUndoesNoRefusal(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		backUp  func(*site)
		restore string
		noticed bool // It is noticed without any machine.
	}{
		"by hand": {(*site).copyByHand, putBackByHand, true},
		"by hand on an empty host": {
			(*site).copyByHand, "rm -r overlord; mkdir -m 700 overlord; " + putBackByHand,
			true,
		},
		"a snapshot of the host": {func(s *site) {
			s.overlord.kill()
			s.shell("cp -a overlord snapshot")
			s.up()
		}, "rm -r overlord; cp -a snapshot overlord", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := clock.New(t, 1)
			s := newSite(t, program.Clock(t), c.Env())
			s.up("--autosign", "m*")
			m01, m02, m03, m04 := s.minion("m01"), s.minion("m02"), s.minion("m03"), s.minion("m04")
			bob := s.login("bob")
			s.await(4)
			m03.stop()
			s.await(3)
			never, runs := s.ledger("never"), s.ledger("runs")
			order := func(words string, l *ledger) string {
				return s.root.do("run "+words+" --shell --", l.command(0)).word()
			}
			cancelled := []string{
				order("m01,m02 --at +2h --batch 1", never), order("m03 --wait-for 5h --async", never),
				order("m02 --at +2h", never),
			}
			kept := order("m01 --at +2h", runs)
			m02.awaitSaid(cancelled[2])
			_, token := s.token("token", "--name", "new")
			way.backUp(s)

			s.await(3)
			cancelled = append(cancelled, order("m02 --at +2h", never))
			m02.awaitSaid(cancelled[3])
			m02.kill() // it misses the cancellations
			s.root.do("cert revoke operator/bob")
			s.root.do("minions remove m04")
			carol, m05 := s.login("carol"), s.minion("m05")
			s.until("m05 has enrolled", func() bool { return s.machine("m05").GetConnected() })
			for _, job := range cancelled {
				s.root.do("job cancel --no-wait " + job)
			}
			m01.awaitSaid(`"number":2`)
			for _, d := range []*daemon{s.overlord, m01, m04, m05} {
				d.kill()
			}
			s.shell(way.restore)
			s.up()

			if way.noticed {
				s.awaitHold()
				bob.run("token", "list").exits(1).tells("was restored")
				s.root.run("recover", "--confirm", "--force", "--keep", "0000").exits(2).tells("must match exactly one")
				s.root.run("audit", "recover", "--confirm").exits(1).tells("no machine has connected")
			}
			s.minion("m01")
			if !way.noticed {
				s.overlord.awaitSaid("restarting after a restore")
				s.until("it serves again", func() bool {
					return strings.Contains(s.root.run("recover").out.String(), "restored")
				})
			}
			s.awaitHold()
			s.minion("m02")
			s.minion("m03")
			s.minion("m04")
			s.minion("m05")
			s.root.sees("recover", "operator/bob")
			s.root.sees("recover", "minion/m04") // The machines that know it may return last.
			s.root.sees("recover", cancelled[3]).prints("minion/m04", cancelled[0]+" to be cancelled", "to be revoked",
				"nothing was done")
			carol.run("call", "m01", "test.ping").exits(1).tells("was restored")
			s.await(4)
			s.root.do("recover --confirm --keep "+kept).prints(kept+" kept", cancelled[1]+" cancelled", "recovered")

			s.root.do("status --strict")
			carol.run("call", "*", "test.ping", "-o", "json").exits(0).account("m01", "m02", "m03", "m05")
			for _, other := range []string{"x1", "x2", "x3"} { // newer lists must keep the old entries
				s.login(other)
				s.root.do("cert revoke operator/" + other)
			}
			bob.run("call", "*", "test.ping").exits(1).tells("revoked")
			s.minion("new", "--token-file", token).awaitSaid("token is not known")
			s.root.do("operator remove carol") // both were admitted after the backup
			s.root.do("minions remove m05")
			s.until("only the kept job is open", func() bool { return s.status().RunningJobs == 1 })
			c.Pass(2*time.Hour + time.Minute)
			s.root.do("job watch " + kept)
			runs.once(1)
			s.root.do("run m01,m02,m03 -- true")
			never.once(0)
			s.root.do("audit verify --fleet")
		})
	}
}

// A machine starts a timed order by itself, so a hold that lasts until then has to withdraw it.
func TestFleetHeldTimedOrderIsWithdrawn(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up("--autosign", "m*")
	low := s.sub(s, "low")
	low1, m01, never := low.minion("low-1"), s.minion("m01"), s.ledger("never")
	low.await(1)
	s.await(2)
	s.root.do("map build")
	at := time.Now().Add(4 * time.Minute).Truncate(time.Second)
	job := s.root.do("run --delegate m01,low-1 --at "+at.Format(time.RFC3339)+" --shell --", never.command(0)).word()
	low1.awaitSaid(job)
	m01.awaitSaid(job)
	s.copyByHand()
	s.login("bob")
	s.overlord.kill()
	s.shell(putBackByHand)
	s.up()
	waits := func(dir string) bool {
		left, _ := filepath.Glob(filepath.Join(dir, "timed", "*"))
		return len(left) > 0
	}
	s.root.sees("recover", "was pending on low")
	s.until("it is withdrawn below", func() bool { return !waits(filepath.Join(low.dir, "low-1")) })
	s.await(2)
	if !waits(filepath.Join(s.dir, "m01")) {
		t.Error("m01 lost the order, which root may still keep")
	}
	c.Pass(time.Until(at) - 10*time.Second)
	s.root.sees("recover", "was pending on low,m01")
	s.until("it is withdrawn", func() bool { return !waits(filepath.Join(s.dir, "m01")) })
	never.once(0)
}

// A machine that was away during the recovery may remember more than it gave up, and more revocations.
func TestFleetLateMachineCompletesARecovery(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low := s.sub(s, "low")
	low1, bob, m01 := low.minion("low-1"), s.login("bob"), s.minion("m01")
	s.await(2)
	low.await(1)
	s.copyByHand()
	m01.stop()
	s.root.do("cert revoke operator/bob")
	low1.awaitSaid(`"number":1`)
	low.overlord.stop()
	for range 9 {
		s.token("token", "--name", "x")
	}
	low.up() // its agent now remembers the newest checkpoint
	low.overlord.stop()
	s.overlord.kill()
	s.shell("rm -r overlord; mkdir -m 700 overlord; " + putBackByHand)
	s.up()
	s.minion("m01")
	s.await(1)
	s.root.do("recover").prints("not heard", "low")
	s.root.do("recover --confirm --force")
	bob.run("call", "m01", "test.ping").exits(0) // nobody who knows better has spoken yet

	low.up()
	s.until("bob is revoked again", func() bool {
		return strings.Contains(bob.run("token", "list").err.String(), "revoked")
	})
	s.until("the loss is named", func() bool {
		return strings.Contains(s.root.run("status").out.String(), "according to low")
	})
	s.root.run("status", "--strict").exits(3)
	s.root.do("recover --confirm")
	s.root.do("map build")
	low.await(1)
	s.root.run("call", "--delegate", "m01,low-1", "test.ping", "-o", "json").exits(0).account("low-1", "m01")
	s.root.do("status --strict")
	s.root.do("audit verify")
}

// An overlord that has had a store makes no new one, unless root asks for it.
func TestFleetMissingStoreIsNotReplaced(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	bob := s.login("bob")
	s.root.do("cert revoke operator/bob")
	s.until("m01 has the list", func() bool {
		_, err := os.Stat(filepath.Join(s.dir, "m01",
			"revoked"))
		return err == nil
	})
	s.overlord.stop()
	for _, lose := range []string{"rm store.db", ": >store.db", "rm store.db checkpoint"} {
		s.shell("cd overlord; " + lose)
		s.root.run("overlord", "--state", s.state, "--config", s.config, "--listen",
			s.address).exits(1).tells("dominion --state "+s.state+" restore FILE", "store.lost")
	}
	s.root.run("overlord", "--state", s.state, "--config", s.config, "--listen", s.address, "--store",
		pgtest.New(t).Database()).
		exits(1).tells("missing or empty")
	s.shell("test ! -e overlord/store.db; touch overlord/store.lost")
	s.up()
	s.awaitHold()
	bob.run("token", "list").exits(1)
	s.await(1)
	s.root.do("recover --confirm").prints("operator/bob", "started with an empty store").lacks("of the backup")
	bob.run("token", "list").exits(1).tells("revoked")
	s.root.do("run m01 -- true")
	s.shell("test ! -e overlord/store.lost")
}

// Only an older store is a restore.
func TestFleetMovedStoreIsNoRestore(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	bob, url := s.login("bob"), pgtest.New(t).Database()
	for _, move := range []func(){
		func() { s.shell("cp -a overlord moved; rm -r overlord; mv moved overlord") },
		func() { s.shell("rm overlord/store.mark") }, // as after an upgrade
		func() {
			s.root.run("store", "copy", "--state", s.state, "--to", url).exits(0)
			s.flags = append(s.flags, "--store", url)
		},
	} {
		s.overlord.kill()
		move()
		s.up()
		bob.run("run", "m01", "--", "true").exits(0)
	}
	s.overlord.kill()
	s.up("--autosign", "m*") // back to the file that store copy left
	s.awaitHold()
}

// An agent starts without the files that its overlord can supply again.
func TestFleetAgentStartsWithDamagedFiles(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	m01 := s.minion("m01")
	s.login("bob")
	s.await(1)
	s.root.do("cert revoke operator/bob")
	m01.awaitSaid(`"number":1`)
	m01.stop()
	s.await(0)
	s.shell("cp m01/revoked list; cd m01; truncate -s 9 overlords revoked checkpoints; echo '{' | tee later sharers >revoked.others")
	s.minion("m01").awaitSaid(`"file":"overlords"`, `"file":"revoked"`, `"file":"checkpoints"`, `"file":"later"`,
		`"file":"revoked.others"`)
	s.await(1)
	s.root.do("run m01 -- true")
	s.shell("cmp m01/revoked list")
}
