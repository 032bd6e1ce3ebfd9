//go:build system

package systemtest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// orderTonight gives a timed order, and waits until the machines, which are the site's own, keep it.
func (s *site) orderTonight(by *user, machines ...string) string {
	s.t.Helper()
	job := by.do("run " + strings.Join(machines, ",") + " --at +2h -- true").word()
	for _, m := range machines {
		s.until(m+" keeps the order", func() bool { return s.keepsTimed(m, job) })
	}
	return job
}

func (s *site) awaitDrop(machine, job string) {
	s.t.Helper()
	s.until(machine+" drops the order", func() bool { return !s.keepsTimed(machine, job) })
}

// Every way to stop something works on a full disk, also after the overlord has started on it.
func TestFleetStoppingOnFullDisk(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, "provision: {enabled: true, listen: '127.0.0.1:0'}")
	s.minion("m02")
	s.await(2)
	bob, l := s.login("bob"), s.ledger("ran")
	running := s.root.do("run m01 --async --shell --", l.held()).word()
	staged := s.root.do("run m* --batch 1 --pause 1h --async -- true").word()
	timed, bobs, last := s.orderTonight(s.root, "m01"), s.orderTonight(bob, "m01"), s.orderTonight(s.root, "m02")
	s.root.do("token create --name web1")
	s.root.do("node add 02:00:00:00:00:02 m02")
	var tokens struct{ Tokens []struct{ ID, Name string } }
	noError(t, json.Unmarshal(s.root.do("token list -o json").out.Bytes(), &tokens))
	fills := 0
	full := func(line string) *command {
		t.Helper()
		s.until("the store takes no writes", func() bool {
			fills++
			fillDisk(t, filepath.Join(disk, fmt.Sprint("fill", fills)))
			return strings.Contains(s.root.run("token", "create", "--name", "x").err.String(), "is full")
		})
		return s.root.do(line)
	}
	full("job cancel " + running).prints("closed; 1 targeted: 0 answered, 1 failed")
	full("job pause " + staged)
	s.root.run("status").exits(3).prints("is full")
	full("group set web m01")
	full("group set web m02 --dynamic")
	full("group delete web")
	s.overlord.kill()
	fillDisk(t, filepath.Join(disk, "killed"))
	s.up()
	s.root.do("job show " + staged).prints("paused")
	full("job cancel " + timed).prints("1 skipped")
	full("token revoke " + tokens.Tokens[len(tokens.Tokens)-1].ID)
	s.overlord.stop()
	fillDisk(t, filepath.Join(disk, "stopped"))
	s.up()
	full("operator remove bob")
	full("minions remove m02").tells("and its node")
	s.awaitDrop("m01", timed)
	s.awaitDrop("m01", bobs)
	s.awaitDrop("m02", last)
	s.root.do("audit verify")
}

// Another program takes all space that becomes free, while a script goes on setting groups.
func TestFleetEverydayChangesLeaveReserveForRevoking(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, "")
	s.login("bob")
	timed := s.orderTonight(s.root, "m01")
	fills := 0
	fill := func() {
		fills++
		fillDisk(t, filepath.Join(disk, fmt.Sprint("fill", fills)))
	}

	for {
		fill()
		set := s.root.run("group", "set", fmt.Sprint("g", fills), "m01")
		if set.cmd.ProcessState.ExitCode() != 0 {
			set.tells("is full")
			break
		}
	}
	fill()
	s.root.do("operator remove bob")

	s.overlord.kill()
	fill()
	s.up()
	fill()
	s.root.do("job cancel " + timed)
	s.awaitDrop("m01", timed)
}

func TestFleetRemovingNeedsNoEarlierStep(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.sub(s, "low")
	bob, l := s.login("bob"), s.ledger("ran")
	job := bob.do("run m01 --async --shell --", l.held()).word()
	bob.onTerminal("run", "-t", "m01", "--shell", "--", "echo $((6*7)); sleep 1000").shows("42")
	s.root.do("cert revoke m01 --dry-run").prints("1 open stream")
	s.root.do("cert revoke operator/bob").prints("1 open stream")
	s.root.do("operator remove bob").tells("cancelled job " + job)
	s.root.run("job", "watch", job).exits(3).prints("cancelled")
	s.root.do("operator remove bob")
	s.root.run("operator", "remove", "nobody").exits(1)
	s.until("the terminal has ended", func() bool { return len(s.openJobs("bob")) == 0 })
	for _, name := range []string{"minion/m01", "overlord/low"} {
		s.root.do("cert revoke " + name).lacks("open stream")
		s.root.do("minions remove " + filepath.Base(name))
	}
	s.root.do("minions remove m01")
}

// The records of what was stopped reach the log when it is mended.
func TestFleetStoppingWithDamagedLog(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	bob := s.login("bob")
	staged := s.root.do("run m* --batch 1 --pause 1h --async -- true").word()
	timed, bobs, last := s.orderTonight(s.root, "m01"), s.orderTonight(bob, "m01"), s.orderTonight(s.root, "m02")
	s.overlord.stop()
	path := filepath.Join(s.state, "checkpoint")
	checkpoint, err := os.ReadFile(path)
	noError(t, errors.Join(err, os.WriteFile(path, []byte("damaged"), 0o600)))
	s.up()
	s.root.run("run", "m01", "--", "true").exits(1).tells("audit log")
	s.root.do("job pause " + staged)
	s.root.do("job show " + staged).prints("paused")
	s.root.do("job cancel " + timed).tells("the job will finish when")
	s.root.do("operator remove bob").tells("cancelled job " + bobs)
	s.root.do("cert revoke m02")
	s.awaitDrop("m01", timed)
	s.awaitDrop("m01", bobs)
	s.awaitDrop("m02", last)
	s.overlord.stop()
	noError(t, os.WriteFile(path, checkpoint, 0o600))
	s.up()
	s.root.sees("audit list", "job.cancel").prints("job.pause", "operator/bob", "revoked")
	s.root.run("job", "watch", timed).exits(3).tells("cancelled")
	s.root.do("audit verify")
}

// The overlord remembers whom it could not tell, and the refusal holds even if the right comes back.
func TestFleetUnreachedMachineIsToldLater(t *testing.T) {
	t.Parallel()
	s, change := withPolicy(t, bobMay("*"))
	agent := s.minion("m01")
	s.await(1)
	denied, cancelled := s.orderTonight(s.login("bob"), "m01"), s.orderTonight(s.root, "m01")
	agent.kill()
	s.await(0)
	change(bobMay("other"))
	s.root.do("job cancel --no-wait " + cancelled).
		prints("MAY RUN job " + cancelled + " (command.run) on m01 (could not be notified); it starts at")
	change(bobMay("*"))
	s.overlord.kill()
	s.up()
	s.root.run("status", "--strict").exits(3).prints("m01 may still run the stopped job "+denied,
		"stopped job "+cancelled)
	s.root.sees("events --open", "overlord-unreached")
	s.minion("m01")
	s.root.run("job", "watch", denied).exits(3).tells("denied: the policy no longer lets")
	s.awaitDrop("m01", cancelled)
	s.until("status names nobody", func() bool { return s.noticesOf("unreached") == "" })
}

func TestFleetCopiedMachineDropsTimedOrders(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	job := s.orderTonight(s.root, "m01")
	for _, name := range []string{"twin", "later"} {
		noError(t, exec.Command("cp", "-a", filepath.Join(s.dir, "m01"), filepath.Join(s.dir, name)).Run())
	}
	start := func(name string) {
		s.daemon(name, "minion", "--state", filepath.Join(s.dir, name), "--name", "m01",
			"--config", s.config, "--overlord", s.address)
	}
	start("twin")
	s.awaitDrop("twin", job)
	s.awaitDrop("m01", job)
	s.root.run("job", "watch", job).exits(3).tells("two machines use this certificate")
	start("later") // The job is closed by now.
	s.awaitDrop("later", job)
}

// The table changes its grounds before an order is due. Here the right goes when the order is overdue.
func TestFleetOverdueOrderNeedsItsRight(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env())
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+s.write("policy.yaml", bobMay("*"))))
	agent := s.minion("m01")
	s.await(1)
	l := s.ledger("ran")
	job := s.login("bob").do("run m01 --shell --at +"+timedIn.String()+" --", l.command(0)).word()
	s.until("m01 keeps the order", func() bool { return s.keepsTimed("m01", job) })
	agent.kill()
	c.Wrong(timedIn)
	s.setPolicy(bobMay("other"))
	s.minion("m01")
	s.neverRan(job, l, "denied: the policy no longer lets")
}
