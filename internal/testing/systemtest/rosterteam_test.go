//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// teamLines has no line that lets anybody change a machine of another name than web* and db*.
const teamLines = `{teams: ops, methods: '@look', targets: '*'}, {teams: ops, methods: '*', targets: 'web*'},
  {operators: bob, methods: agent.adopt, targets: 'db*'},
  {teams: ops, methods: '*', targets: 'db*', approvals: 1, approvers: ops},
  {operators: safe, methods: '*', targets: '*', emergency: true}`

// writeDraft returns a file with the roster's text, in which one key has another value.
func (s *rosterSite) writeDraft(key, value string) string {
	return s.write("draft.yaml", string(roster.SetKey(s.version.Text, key, value)))
}

// neverTells wants none of some texts on standard error.
func (c *command) neverTells(texts ...string) *command {
	c.t.Helper()
	for _, text := range texts {
		if strings.Contains(c.err.String(), text) {
			c.t.Errorf("%s: stderr holds %q: %s", c.line, text, c.err)
		}
	}
	return c
}

func TestFleetLimitedLoginApprovesOnlyByTheKeepersChoice(t *testing.T) {
	t.Parallel()
	const monitor, guarded = "nagios.only.check.run", "{teams: ops, methods: '*', targets: '*', approvals: 1"
	s := newRosterSite(t, "{operators: bob, methods: agent.adopt, targets: '*'}, "+guarded+"}", monitor)
	s.alice.do("roster status").prints("accepts approvals from the limited login " + monitor)

	s.alice.run("roster", "edit", "--file", s.writeDraft("policy", "["+guarded+"}]")).exits(2).
		tells("lists no approvers")
	s.alice.do("roster edit --file " + s.writeDraft("policy", "["+guarded+", approvers: ops}]")).
		prints("needs 1 more").neverTells("limited login")
}

func TestFleetRosterStatusNamesWhatNoRosterGuards(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine+", {operators: ci, methods: 'file.*', targets: '*', when: args.dry_run}", "ci")
	s.alice.do("roster status").prints("network boot and power", "even at sub-overlords", "cluster facts").
		prints("args.dry_run can be bypassed")
}

func TestFleetQuestionsGetTheMachinesAnswer(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, teamLines, "ci")
	s.startConfigured("open1")
	s.await(3)
	ci, newcomer := s.loginPerson("ci"), s.login("dora")

	// Each answer is compared with what the order then does.
	s.root.run("policy", "check", "ci", "db1", "command.run").exits(3).
		prints("denied", "db1: the roster does not let ci call command.run").lacks("may still deny")
	ci.run("run", "db1", "--dry-run", "--", "true").exits(3).prints("does not let ci").lacks("would call")
	ci.run("run", "db1", "--", "true").exits(1).tells("does not let ci")
	ci.do("whoami").prints("no roster line grants any rights").lacks("all; not limited")

	s.alice.do("policy check alice web1 command.run").prints("allowed", "the roster allows it")
	s.alice.run("policy", "check", "alice", "db1", "command.run").exits(3).prints("approval", "1 approval from ops")
	s.alice.do("run db1,web1 --dry-run -- true").prints("on 2 machines", "approval  db1: ")
	s.alice.run("run", "*", "--dry-run", "--", "true").exits(3).prints("denied", "open1: ").
		tells("no machine would get the order").lacks("would call")
	s.alice.run("run", "*", "--", "true").exits(1).tells("denied: open1: the roster does not let alice")
	s.approve(s.alice.start("request", "db1", "command.run", "--for", "1h")).exits(0)
	s.alice.do("policy check alice db1 command.run").prints("with the temporary right")
	s.alice.do("run db1 -- true")
	s.alice.do("whoami").prints("version 1 has alice as a keeper, in ops", "approvals: 1, approvers: ops").
		prints("command.run on db1, until").
		lacks("ssh key")
	s.root.do("policy check safe db1 command.run").prints("emergency")

	newcomer.do("whoami").prints("dora is not in the roster")
	newcomer.run("run", "db1,open1", "--dry-run", "--", "true").exits(3).
		prints("on 1 machine: open1", "db1: ", "dora is not in it")
	newcomer.run("run", "db1,open1", "--", "true").exits(3).tells("dora is not in it; send a keeper your public ssh key")
	s.root.run("run", "db1", "--dry-run", "--", "true").exits(3).prints("use your own login")

	// A roster that is hidden from her does not have her.
	s.setPolicy("- {operators: '*', methods: '*', read: '*', targets: 'db*,open*'}")
	newcomer.do("whoami").prints("dora is not in the roster")
	newcomer.run("policy", "check", "dora", "db1", "test.ping").exits(3).prints("dora is not in it")
	s.shell("rm home-bob/.ssh/id_bob")
	s.bob.do("whoami").prints("ssh key", "run ssh-add")
	s.bob.run("call", "db1", "test.ping", "--dry-run").exits(3).prints("run ssh-add")
	s.alice.run("roster", "status", "--strict").exits(3).prints("only some machines")
	s.root.do("operator remove ci")
	s.root.run("policy", "check", "ci", "db1", "test.ping").exits(3).prints("the login of ci was revoked")
	s.root.do("roster status").prints("the operator ci was removed")
}

func TestFleetOneUncoveredMachineDoesNotHoldUpAnAdoption(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, teamLines)
	s.alice.do("roster status --strict")
	s.startConfigured("cache1")
	s.startConfigured("web2")
	s.await(4)
	s.alice.run("roster", "status", "--strict").exits(3).prints("cache1 cannot receive the roster")

	s.alice.run("roster", "adopt", "*").exits(3).tells("already have the roster: db1\n", ": cache1 did not get the "+
		"roster")
	s.awaitProtection(map[string]string{"protected": "db1,web[1,2]", "unprotected": "cache1"})
	s.alice.run("roster", "adopt", "cache1").exits(3).tells("dominion roster edit")
	s.alice.run("roster", "adopt", "db1").exits(4).tells("already on db1")
}

func TestFleetEditNamesTheWorkThatItStops(t *testing.T) {
	t.Parallel()
	const lines = "{teams: ops, methods: '*', targets: '*!vault'}, " +
		"{teams: ops, methods: '*', targets: vault, approvals: 1, approvers: safe}"
	s := newRosterSite(t, lines)
	s.alice.do("schedule set backup db1 --every 300d -- echo secret")
	s.alice.do("schedule set other web1 --every 300d -- true")
	s.startConfigured("open1") // It has no roster, and so keeps the rules.
	s.await(3)
	s.alice.do("rule set * full --when false")
	job := s.alice.do("run db1,web1 --at +30m -- true").word()
	request := s.alice.do("request vault command.run --for 1h --async -o json").readKey("id")
	edit := func(u *user, policy string) *command {
		return u.run("roster", "edit", "--dry-run", "--file", s.writeDraft("policy", "["+policy+"]")).exits(0)
	}

	guarded := "{teams: ops, methods: '*', targets: 'web*'}, {teams: ops, methods: '*', targets: db1, approvals: 1, " +
		"approvers: ops}"
	stops := []string{
		"stops the schedule backup of alice on db1: for command.", "stops the rules for * of alice on db1:",
		"stops the job " + job + " of alice on db1", "stops the request " + request + " of alice",
	}
	draft := s.writeDraft("policy", "["+guarded+"]")
	digest := s.bob.do("roster edit -o json --file " + draft).tells(stops...).neverTells("schedule other").
		readKey("digest")
	edit(s.bob, lines+", {operators: safe, methods: test.ping, targets: '*'}").neverTells("stop").
		prints("nothing was signed")

	// A draft must not tell a keeper the arguments of another person's work.
	for _, word := range []string{"secret", "guess"} {
		probe := `{teams: ops, methods: 'command.*', targets: '*', when: '"` + word + `" in args.argv'}`
		edit(s.bob, probe).tells("may stop the schedule backup")
		if own := edit(s.alice, probe).err.String(); strings.Contains(own, "the schedule backup") == (word == "secret") {
			t.Errorf("with a condition on %q, the schedule's signer is told:\n%s", word, own)
		}
	}
	edit(s.root, guarded).tells(stops...)

	s.setPolicy("- {operators: alice, methods: '*', read: '*', targets: '*'}\n" +
		"- {operators: bob, methods: '*', read: '*', targets: 'web*'}")
	edit(s.bob, guarded).tells("work that you may not read").neverTells("schedule backup", job)

	s.alice.do("roster sign --yes " + digest).tells(stops...)
	s.until("the schedule has stopped", func() bool {
		return strings.Contains(s.root.do("schedule show backup").out.String(), "1 approval")
	})
}

func TestFleetEditNamesTheScheduleOfARemovedApprover(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	s.approve(s.alice.start("schedule", "set", "backup", "db1", "--every", "300d", "--", "true")).exits(0)
	next := s.write("next", strings.Replace(string(s.version.Text), rt.KeyOf("bob"), rt.KeyOf("new"), 1))
	s.alice.do("roster edit --file "+next).tells("stops the schedule backup of alice on db1", "1 approval")
}

func TestFleetEditNamesAScheduleThatAConditionStops(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.alice.do("schedule set hourly db1 --every 1h -- true")
	inDays := func(days int) string { return time.Now().AddDate(0, 0, days).UTC().Format(time.RFC3339) }
	edit := func(when string) *command {
		draft := s.writeDraft("policy", "[{operators: '*', methods: '*', targets: '*', when: '"+when+"'}]")
		return s.root.do("roster edit --dry-run --file " + draft)
	}
	edit(fmt.Sprintf("now < timestamp(%q) || now > timestamp(%q)", inDays(24), inDays(25))).
		tells("may stop the schedule hourly")
	edit("now.getHours() != 12").tells("may stop the schedule hourly")
	edit("now.getHours() != 25").neverTells("schedule hourly")
	edit("count <= 10").tells("stops the schedule hourly", "count is not available")

	// The overlord's policy may allow it again tomorrow.
	s.setPolicy("- {operators: alice, methods: 'test.*', targets: '*'}")
	edit("count <= 10").tells("stops the schedule hourly")
	s.root.do("schedule list").tells("hourly on db1: ")
}

func TestFleetEditNamesTheRequestThatItStarts(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	request := s.alice.do("run db1 --async -o json -- true").readKey("request")
	s.bob.do("roster edit --dry-run --file " + s.writeDraft("exempt", "other")).neverTells("pending request")
	s.bob.do("roster edit --dry-run --file "+s.writeDraft("policy", "["+openLine+"]")).
		tells("starts the pending request of alice", "command.run on db1", "dominion reject "+request)
	s.bob.do("reject " + request)
}

func TestFleetRightThatCannotBeUsedIsRefused(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	s.setPolicy("- {operators: alice, methods: 'service.*', targets: '*', when: 'args.name == \"a\"'}")
	s.alice.run("request", "db1", "termnal.open", "--async").exits(2).tells("no method matches")
	s.alice.run("request", "db1", "terminal.open", "--async").exits(1).tells("policy does not let alice")
	s.alice.run("request", "db1", "service.stop,tunel.x", "--async").exits(2).tells(`no method matches "tunel.x"`)
	s.alice.run("request", "db1", "service.stop,tunnel.*", "--async").exits(1).tells("call tunnel.* there")
	s.alice.do("request db1 service.restart --async")
}

func TestFleetOrderThatFallsBackOnAnEmergencyLineRaisesItsEvent(t *testing.T) {
	t.Parallel()
	const urgent = "{operators: alice, methods: '*', targets: '*', emergency: true}"
	s := newRosterSite(t, openLine+", "+urgent)
	job := s.alice.do("run db1 --at +30m -- true").word()
	s.root.do("events").lacks("emergency access")

	s.publish(rt.Next(s.version, "policy", "["+urgent+"]"))
	s.until("the event is open", func() bool {
		return strings.Contains(s.root.do("events --open -o json").out.String(), "on db1; job "+job)
	})
}

// setWindow returns a policy whose only line has a condition on the time, such as "now <", and an hour from now.
func setWindow(comparison string) string {
	return "[{operators: '*', methods: '*', targets: '*', when: '" + comparison + ` timestamp("` +
		time.Now().Add(time.Hour).UTC().Format(time.RFC3339) + `")'}]`
}

func TestFleetWindowIsJudgedForTheTimeOfTheWork(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.alice.do("schedule set often db1 --every 20m -- true")
	for _, comparison := range []string{"now <", "now >"} {
		s.alice.do("roster edit --dry-run --file "+s.writeDraft("policy", setWindow(comparison))).
			tells("may stop the schedule often", "some runs are denied")
	}

	s.publish(rt.Next(s.version, "policy", setWindow("now <")))
	s.alice.do("run db1 --dry-run -- true").prints("would call")
	s.alice.run("run", "db1", "--at", "+2h", "--dry-run", "--", "true").exits(3).prints("only when now <")
	s.alice.run("policy", "check", "alice", "db1", "command.run", "--at", "+2h").exits(3)
	s.alice.run("run", "db1", "--at", "+2h", "--", "true").exits(1).tells("only when now <")
}

func TestFleetKeepersDoNotSplitARosterThatTheOverlordHasLost(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	lost := s.publish(rt.Next(s.version, "exempt", "lost"))
	s.alice.do("call * test.ping")
	s.root.do("roster forget --yes")
	s.publish(s.version) // That is what a restore leaves.

	const refusal = "version 2 (%s) is in force on db1,web1, but the overlord does not have it"
	draft, want := s.writeDraft("exempt", "other"), fmt.Sprintf(refusal, roster.Shorten(lost.Digest))
	s.bob.run("roster", "edit", "--file", draft).exits(1).tells(want, "dominion roster publish")
	s.bob.run("policy", "check", "bob", "db1", "test.ping").exits(3).prints("unknown", "which the overlord does "+
		"not have")
	digest := s.bob.do("roster edit --force -o json --file " + draft).readKey("digest")
	sign := []string{"roster", "sign", "--yes", "--key", rt.WriteKey(s.dir, "safe"), digest}
	s.bob.run(sign...).exits(1).tells(want)

	// Once it is split, the machines are not merely behind. The manual's way out works.
	s.bob.run(append(sign, "--force")...).exits(0)
	s.publish(rt.Next(rt.Next(s.version, "exempt", "other"), "exempt", "third"))
	s.awaitProtection(map[string]string{"faulty": "db1,web1"})
	s.bob.run("call", "db1", "test.ping", "--dry-run").exits(3).prints("denied")
	s.root.do("roster forget --yes")
	s.setPolicy("- {operators: '*', methods: '*,overlord.roster', targets: '*'}")
	s.alice.do("roster publish")
	s.bob.do("roster forget --yes")
	s.bob.do("call * test.ping")
}

func TestFleetMachineOfAnEarlierRosterHoldsUpNoEdit(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.root.do("roster forget --yes")
	s.bob.do("roster forget --yes")
	s.version = s.publish(rt.First(s.pin, openLine, "carol"))
	s.bob.do("roster status").prints("another roster", "only root on the machine")
	s.bob.run("policy", "check", "bob", "db1", "test.ping").exits(3).prints("denied", "another roster")
	s.bob.do("roster edit --file " + s.writeDraft("exempt", "a")).prints("needs 1 more")
}
