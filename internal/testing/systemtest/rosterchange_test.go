//go:build system

package systemtest_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	rt "dominion/internal/trust/roster/rostertest"
)

// A machine without the roster does not look at the time while a terminal is open.
func TestFleetOverlordEndsTerminalWithTheRostersWindow(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.minion("open1")
	s.await(3)
	terminal := s.alice.onTerminal("run", "-t", "open1", "--shell", "--", "echo $((6*7)); exec sleep 3600").shows("42")

	end := time.Now().Add(2 * time.Second).UTC().Format(time.RFC3339)
	window := fmt.Sprintf(`[{operators: alice, methods: '*', targets: '*', when: 'now < timestamp("%s")'}]`, end)
	s.publish(rt.Next(s.version, "policy", window))
	terminal.shows("the roster does not let alice")
}

func TestFleetListsSayWhatTheRosterHasStopped(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.alice.do("schedule set backup db1 --every 300d -- true")
	s.alice.do("schedule set trim * --every 300d -- true")
	s.alice.do("rule set * always --when true")
	for group, member := range map[string]string{"front": "web1", "back": "db1", "gone": "db1"} {
		s.root.do("group set", group, member)
		s.alice.do("rule set", group, group, "--when", "false")
	}
	s.root.do("group delete gone")
	for _, line := range []string{"schedule list", "rule list"} {
		if c := s.alice.do(line); strings.Contains(c.out.String()+c.err.String(), "roster") {
			t.Errorf("%s warns although all is in force: %s%s", line, c.out, c.err)
		}
	}

	v := s.publish(rt.Next(s.version, "policy",
		"[{teams: ops, methods: '*', targets: 'web*'}, {teams: ops, methods: '*', targets: 'db*', approvals: 1, approvers: ops}]"))
	const why = "on db1: stopped by the roster: for command.run the roster requires 1 approval"
	list := s.alice.sees("schedule list", "blocked").tells("backup "+why, "trim "+why, "dominion schedule sign trim")
	onlyTrimRuns := regexp.MustCompile(`backup\s+blocked\D+db1\D+0.*\ntrim\s+active.*20`)
	if rows := list.out.String(); !onlyTrimRuns.MatchString(rows) {
		t.Errorf("only trim still has a machine and a next time, but the list is:\n%s", rows)
	}
	rules := s.alice.do("rule list").prints("alice (stopped by the roster)").
		tells("for * on db1: for metric.read the roster requires", "for back on db1: ")
	if told := rules.err.String(); strings.Count(told, "\n") != 2 {
		t.Errorf("only two groups have db1, but rule list tells:\n%s", told)
	}

	shown := s.alice.do("schedule show backup").prints("backup, blocked").out.String()
	fix := regexp.MustCompile(`alice runs: dominion (.*)`).FindStringSubmatch(shown)[1]
	s.approve(s.alice.start(strings.Fields(fix)...)).exits(0)
	s.bob.do("schedule show backup").prints("backup, active", "next", "by bob")
	if got := s.bob.do("schedule show backup -o json").readKey("approvers"); got != "[bob]" {
		t.Errorf("the approvers are %s", got)
	}

	replaceKey := func(name string) {
		text := strings.Replace(string(v.Text), rt.KeyOf(name), rt.KeyOf(name+"2"), 1)
		v = s.publish(rt.Seal(v.Succeed([]byte(text)), "alice", "bob", "bob2", "safe"))
	}
	replaceKey("bob")
	s.alice.sees("schedule show backup", "backup, blocked").prints("1 approval no longer counts")
	replaceKey("alice")
	s.root.sees("schedule show trim", "trim, blocked").prints("db1,web1: stopped by the roster: the key that ",
		"signed with is not in the roster")
	s.root.do("rule list").tells("on db1,web1: the key that ", "signed with is not in the roster", "dominion rule "+
		"sign '*'")
}

func TestFleetStatusNamesTheKeyOfARemovedOperator(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine, "carol")
	s.login("carol")
	s.root.do("operator remove carol --dry-run")
	if texts := s.noticesOf("roster"); strings.Contains(texts, "still counts") {
		t.Errorf("before the removal: %s", texts)
	}

	s.root.do("operator remove carol")
	s.root.do("status").prints("carol was removed", "still counts", "dominion roster edit")

	text := strings.Replace(string(s.version.Text), "  carol:\n    - "+rt.KeyOf("carol")+"\n", "", 1)
	s.publish(rt.Seal(s.version.Succeed([]byte(text)), "alice", "bob"))
	if texts := s.noticesOf("roster"); strings.Contains(texts, "still counts") {
		t.Errorf("after a version without her: %s", texts)
	}
}
