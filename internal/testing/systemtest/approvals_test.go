//go:build system

package systemtest_test

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/program"
	rt "dominion/internal/trust/roster/rostertest"
)

// awaitRequest returns the id for which a command waits.
func (c *command) awaitRequest() string {
	c.t.Helper()
	c.awaitTells("dominion approve ")
	return regexp.MustCompile(`dominion approve (\w+)`).FindStringSubmatch(c.err.String())[1]
}

// approve has bob approve a command's request, after he was shown some texts.
func (s *rosterSite) approve(c *command, shown ...string) *command {
	s.t.Helper()
	s.bob.do("approve --yes " + c.awaitRequest()).tells(shown...)
	return c
}

func TestFleetOrderWaitsForASecondPerson(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines, "carol")
	ran, alerts := s.ledger("ran"), inbox.NewWeb(t, nil)
	s.root.do("hook add slack --stored " + alerts.URL)
	c := s.alice.start("run", "*", "--comment", "ticket 123", "--shell", "--", ran.command(0))
	id := c.awaitRequest()
	s.until("the alert comes", func() bool { return alerts.Has("dominion approve " + id) })
	s.alice.run("approve", "--yes", id).exits(1).tells("your own")
	s.loginPerson("carol").run("approve", "--yes", id).exits(1).tells("no request")
	s.bob.run("approve", id).exits(2).tells("nothing was done")
	s.bob.do("approve").prints(id, "command.shell on db1,web1")
	ran.once(0)
	s.bob.onTerminal("approve", id[:6]).shows("ticket 123").shows(ran.path).shows("[y/N]").types("y\n").exits(0)
	c.exits(0).prints("done").tells("approved by bob")
	s.bob.do("approve --save proof " + id)
	s.shell(`cd proof; v="ssh-keygen -Y verify -f allowed_signers"; $v -I alice -n dominion-order -s alice.sig <statement
		$v -I bob -n dominion-approval -s bob.sig <statement`)

	c = s.alice.start("run", "*", "--shell", "--", ran.command(0))
	s.bob.do("reject --reason tomorrow " + c.awaitRequest())
	c.exits(1).tells("rejected by bob: tomorrow")
	c = s.alice.start("run", "*", "--shell", "--", ran.command(0))
	id = c.awaitRequest()
	c.signal(syscall.SIGINT)
	c.exits(130).tells("withdrew")
	s.bob.run("approve", "--yes", id).exits(1).tells("withdrawn by alice")
	ran.once(2)
	s.root.do("audit list").prints("request.approved", "request.rejected")

	script := s.write("large.sh", "#!/bin/sh\n"+strings.Repeat("#\n", 400<<10)+"echo the end")
	s.approve(s.alice.start("script", script, "db1"), "| echo the end").exits(0)
	s.approve(s.alice.start("copy", s.write("a", "some text"), "db1:"+s.dir+"/b"), "| some text").exits(0)
	s.approve(s.alice.start("schedule", "set", "rare", "db*", "--every", "300d", "--", "sync"), `["sync"]`).exits(0)
	s.loginPerson("safe").do("run db1 -- true").tells("uses the roster's emergency line")
	s.until("the alarm comes", func() bool { return alerts.Has("safe used the roster's emergency access") })
}

func TestFleetRequestOutlastsItsAuthorAndTheOverlord(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	ran, slow := s.ledger("ran"), s.alice.start("run", "db1", "--", "echo", "late")
	slow.awaitRequest()
	slow.signal(syscall.SIGSTOP)
	left := s.alice.do("run * --async --during-maintenance --batch 1 --shell --", ran.command(0))
	s.alice.run("job", "show", left.word()).exits(1).tells("is waiting")
	s.overlord.kill()
	s.up()
	s.approve(slow)
	watch := s.alice.start("job", "watch", left.awaitRequest())
	watch.awaitTells("is waiting")
	s.approve(left, "also runs on machines in maintenance", "--batch 1")
	s.until("both have started", func() bool {
		return strings.Count(s.bob.do("approve --all").out.String(), "started") == 2
	})
	watch.exits(0)
	ran.once(2)
	slow.signal(syscall.SIGCONT)
	slow.exits(0).prints("late")
}

func TestFleetTerminalLastsAsLongAsItsRight(t *testing.T) {
	t.Parallel()
	now := clock.New(t, 1)
	s := startWithRoster(newSite(t, program.Clock(t), now.Env()), guardedLines)
	for _, length := range []string{"2h", "4m"} {
		s.alice.run("run", "-t", "db1", "--", "true").tells("dominion request 'db1' terminal.open")
		c := s.approve(s.alice.start("request", "db*", "terminal.open", "--for", length)).exits(0).prints("has the right")
		nap, sleeping := naps(t, 1000)
		terminal := s.alice.onTerminal("run", "-t", "db1", "--", "sleep", nap)
		s.until("the terminal is open", func() bool { return len(sleeping()) > 0 })
		s.alice.run("run", "-t", "web1", "--", "true").tells("1 approval")
		if length == "2h" {
			s.bob.do("reject " + c.awaitRequest())
			terminal.shows("rejected by bob")
		} else {
			s.root.do("roster forget --yes") // The machine must end it by itself.
			now.Pass(5 * time.Minute)
			terminal.shows("for terminal.open has expired")
		}
		s.until("the terminal ends", func() bool { return len(sleeping()) == 0 })
	}
}

// No machine has a request, so its place does not matter. An approved one is a job of TestFleetWaitingWork.
func TestFleetWaitingRequest(t *testing.T) {
	t.Parallel()
	const narrower = "- {operators: bob, methods: '*', targets: '*'}\n- {operators: alice, methods: '*', targets: web1}"
	do := func(line string) func(*rosterSite, string) {
		return func(s *rosterSite, job string) { s.root.do(strings.ReplaceAll(line, "JOB", job)) }
	}
	page, _ := os.ReadFile("../../../docs/reference/waiting.md")
	for _, tt := range []struct {
		title, outcome string
		apply          func(s *rosterSite, job string)
	}{
		{"operator revoked or removed", "stops", do("cert revoke operator/alice")},
		{"machine revoked or removed", "goes on for the others", do("minions remove db1")},
		{"policy, team, freeze, group or label", "stops", func(s *rosterSite, _ string) { s.setPolicy(narrower) }},
		{"maintenance", "goes on for the others", do("maintenance db1 --for 1h")},
		{"job cancelled", "stops", do("job cancel JOB")},
		{"roster", "stops", func(s *rosterSite, _ string) { s.publish(rt.Next(s.version, "teams", "{ops: alice}")) }},
		{"restore, then `recover`", "stops", func(s *rosterSite, _ string) {
			s.root.do("backup backup.tar.gz")
			s.overlord.kill()
			s.restore("--replace").exits(0)
			s.up()
			s.root.do("recover --confirm --force")
		}},
	} {
		if row := "| " + tt.title + " | " + tt.outcome + " |\n"; !strings.Contains(string(page), row) {
			t.Errorf("docs/reference/waiting.md lacks %s", row)
		}
		t.Run(tt.title, func(t *testing.T) {
			t.Parallel()
			s := newRosterSite(t, guardedLines)
			ran := s.ledger("ran")
			c := s.alice.do("run * --async --shell --", ran.command(0))
			tt.apply(s, c.word())
			s.bob.run("approve", "--yes", c.awaitRequest())
			s.until("it is over", func() bool { return !strings.Contains(s.root.do("approve").out.String(), "alice") })
			if tt.outcome == "stops" {
				s.root.run("job", "show", c.word()).exits(1).tells("its approval request")
				return
			}
			s.root.run("job", "watch", c.word()).exits(3)
			ran.once(1)
		})
	}
}

func TestFleetScheduleRequestEndsWithItsCommand(t *testing.T) {
	t.Parallel()
	now := clock.New(t, 1)
	s := startWithRoster(newSite(t, program.Clock(t), now.Env()), guardedLines)
	c := s.alice.start("schedule", "set", "rare", "db1", "--every", "300d", "--", "true")
	id := c.awaitRequest()
	c.signal(syscall.SIGKILL)
	s.until("the request ends", func() bool {
		now.Pass(time.Minute)
		return strings.Contains(s.bob.do("approve --show "+id).out.String(), "its author's command is no longer waiting")
	})
}
