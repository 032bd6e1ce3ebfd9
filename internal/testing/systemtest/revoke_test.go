//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

// invite makes a token for an operator, and returns the login that uses it.
func (s *site) invite(by *user, name, file string) func() *command {
	s.t.Helper()
	token := s.write(file+".token", by.run("operator", "add", name).exits(0).out.String())
	return func() *command {
		return s.user(file).run("login", "--overlord", s.address, "--pin", s.pin, "--token-file", token, name)
	}
}

// away enrols a machine and stops its agent.
func (s *site) away(name string) {
	s.t.Helper()
	agent := s.minion(name)
	s.until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	agent.stop()
	s.until(name+" is away", func() bool { return !s.machine(name).GetConnected() })
}

// waits gives an order that waits for its machines, and returns the job.
func (u *user) waits(target string, l *ledger, flags ...string) string {
	args := append([]string{"run", target, "--wait-for", "1h", "--async", "--shell"}, flags...)
	return strings.TrimSpace(u.run(append(args, "--", l.command(0))...).exits(0).out.String())
}

// neverRan waits for a job's end, and wants a text in its results and nothing in the ledger.
func (s *site) neverRan(job string, l *ledger, why string) {
	s.t.Helper()
	s.root.run("job", "watch", job, "-o", "json").exits(3).prints(why)
	if ran := l.lines(); len(ran) > 0 {
		s.t.Errorf("job %s ran: %q", job, ran)
	}
}

func TestFleetRevokedOperatorsTokens(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	bob := s.login("bob")
	second, friend, other := s.invite(s.root, "bob", "second"), s.invite(bob, "eve", "friend"), s.invite(s.root, "carol", "other")
	bob.run("token", "create", "--name", "web*", "--uses", "5").exits(0)
	revoked := s.root.run("cert", "revoke", "--role", "operator", "bob").exits(0)
	second().exits(1).tells("withdrawn")
	friend().exits(1).tells("withdrawn")
	other().exits(0)
	if list := s.root.run("token", "list").exits(0).out.String(); strings.Contains(list, "web*") {
		t.Errorf("bob's join token is still there:\n%s", list)
	}
	revoked.prints("for operator bob, created by local/root", "for operator eve, created by operator/bob",
		"for minion web*, created by operator/bob")
	s.invite(s.root, "bob", "anew")().exits(0)

	never := s.invite(s.root, "dave", "never")
	s.root.run("cert", "revoke", "--role", "operator", "dave").exits(0).prints("dave has no valid certificate", "for operator dave")
	never().exits(1)
	s.root.run("audit", "verify").exits(0)
}

func TestFleetRevokeDryRun(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.away("m01")
	bob, l := s.login("bob"), s.ledger("ran")
	job := bob.waits("m01", l)
	bob.run("token", "create", "--name", "web*").exits(0)
	stream := bob.start("events", "--follow")
	dry := func() *command {
		return s.root.run("cert", "revoke", "--role", "operator", "bob", "--dry-run").exits(0)
	}
	s.until("the stream is open", func() bool { return strings.Contains(dry().out.String(), "1 open stream") })
	dry().prints("would revoke 1 certificate of bob", "for minion web*", "waiting calls of job "+job)
	bob.run("token", "list").exits(0).prints("web*")
	bob.run("cert", "revoke", "--role", "operator", "bob", "-o", "json").exits(0).prints(job) // by himself
	stream.exits(1).tells("revoked")
	s.neverRan(job, l, "revoked")

	job = s.root.waits("m01", l)
	s.root.run("cert", "revoke", "m01").exits(0).prints(job)
	s.neverRan(job, l, "the machine was revoked")
}

func TestFleetRevokeBelow(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	low := top.sub(top, "low")
	low.minion("low-1")
	low.minion("low-2")
	low.await(2)
	top.root.run("map", "build").exits(0)
	bob := top.login("bob")
	bob.run("--context", "bob", "--overlord", low.address, "token", "create", "--name", "web*").exits(0)
	low.root.run("token", "list").prints("web*")
	top.root.run("cert", "revoke", "--role", "operator", "bob").exits(0)
	low.until("bob's token is gone below", func() bool { return !strings.Contains(low.root.run("token", "list").exits(0).out.String(), "web*") })
	top.root.run("cert", "revoke", "--role", "overlord", "low", "--dry-run").exits(0).prints("the route through " +
		"this sub-overlord to low-[1,2]")

	top.overlord.stop()
	low.root.run("cert", "revoke", "low-1").exits(0).tells("only this overlord refuses low-1")
	low.await(1)
	low.root.run("status").prints("revoked certificates that so far only this overlord refuses: 1")
	top.up()
	low.until("the list names it", func() bool { st := low.status(); return st.RevocationNumber == 2 && st.StoreWarning == "" })
}

func TestFleetRevokeWhileAStandbyTakesOver(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 2)
	first, second := p.hosts[0], p.hosts[1]
	bob := first.user("bob")
	token := first.write("bob.token", first.root.run("operator", "add", "bob").exits(0).out.String())
	bob.run("login", "bob", "--overlord", first.address+","+second.address, "--pin", first.pin, "--token-file", token).exits(0)

	first.overlord.kill()
	p.alice.run("cert", "revoke", "--role", "operator", "bob").exits(0).tells("only this overlord refuses bob")
	bob.run("status").exits(1).tells("revoked")
	second.overlord.stop()
	second.up(p.restart[1]...)
	bob.run("status").exits(1).tells("revoked")

	first.launch(p.restart[0]...)
	second.until("the first host has signed a list", func() bool { return second.status().RevocationNumber == 1 })
	second.await(2)
	p.alice.run("cert", "revoke", "m02").exits(0).prints("revocation list 2")
	second.await(1)
	second.until("the other machine has the list", func() bool { _, serials := first.revocations("m01"); return serials == 2 })
	p.alice.run("audit", "verify").exits(0)
}

// onSmallDisk starts an overlord on a disk of 64 MiB, with one machine.
func onSmallDisk(t *testing.T, config string) (s *site, disk string) {
	t.Helper()
	disk = smalldisk.New(t, "64m")
	s = newSite(t, program.Today(t))
	s.state = filepath.Join(disk, "o")
	s.root = s.user("root", "DOMINION_STATE="+s.state)
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", config))
	s.minion("m01")
	s.await(1)
	return s, disk
}

func TestFleetRevokeOnFullDisk(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, "")
	bob := s.login("bob")
	fillUp := func() {
		s.until("the store takes no writes", func() bool {
			f, err := os.CreateTemp(disk, "")
			for block := make([]byte, 1<<20); err == nil; {
				_, err = f.Write(block)
			}
			f.Close()
			return strings.Contains(s.root.run("token", "create", "--name", "x").err.String(), "is full")
		})
	}
	fillUp()
	s.root.run("cert", "revoke", "--role", "operator", "bob").exits(0)
	bob.run("status").exits(1).tells("revoked")
	fillUp()
	s.root.run("cert", "revoke", "m01").exits(0)
	s.await(0)
}
