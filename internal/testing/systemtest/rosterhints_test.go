//go:build system

package systemtest_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	rt "dominion/internal/trust/roster/rostertest"
)

func TestFleetWorkingRulesAndSchedulesOutlastAnOutsidersChange(t *testing.T) {
	t.Parallel()
	const lines = "{teams: ops, methods: '*', targets: '*'}, {operators: carol, methods: '*', targets: 'web*'}"
	s := newRosterSite(t, lines, "carol")
	s.minion("open1")
	s.await(3)
	carol, dave := s.loginPerson("carol"), s.login("dave")
	s.root.do("group set open open1")
	s.alice.do("rule set * first --when false")
	s.alice.do("rule set * second --when false")
	s.alice.do("rule set open third --when false")
	s.alice.do("schedule set trim * --every 300d -- true")

	const rules, schedule = "would stop the rules for * on ", "would stop the schedule trim on "
	for _, line := range []string{"rule set * other --when false", "rule remove * first", "rule sign *"} {
		s.root.try(line).exits(1).tells(rules+"db1,web1: ", "use your own login")
	}
	dave.try("rule sign * --yes").exits(1).tells(rules+"db1,web1: ", "dave is not in it")
	carol.try("rule set * other --when false").exits(1).tells(rules + "db1: ")
	s.root.try("schedule sign trim --until 2y").exits(1).tells(schedule + "db1,web1: ")
	s.root.try("schedule set trim db1,open1 --every 300d -- true").exits(1).tells(schedule + "db1: ")
	s.bob.do("rule list").prints("first", "second").lacks("other", "stopped")
	s.bob.do("schedule show trim").prints("trim, active", "alice")

	s.root.do("rule set open fourth --when false")
	s.root.do("schedule set trim open1 --every 300d -- true")
	s.alice.do("rule remove * first")
	s.root.do("rule remove * second")

	carol.do("schedule set hers web1 --every 300d -- true")
	const takeover = "repeat its dominion schedule set"
	s.root.do("operator remove carol --dry-run").prints(takeover)
	s.root.do("operator remove carol").prints(takeover)
	s.root.sees("status", takeover).lacks("schedule sign")
	s.alice.do("schedule set hers web1 --every 300d -- true")
	s.root.do("schedule stop hers")
}

func TestFleetWorkSignedDuringAChangeOfKeysOutlastsTheOldKey(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.alice.do("schedule set trim db1 --every 300d -- true")
	s.alice.do("rule set * first --when false")
	v, old, fresh := s.version, "    - "+rt.KeyOf("alice")+"\n", "    - "+rt.KeyOf("new")+"\n"
	replace := func(from, to string) {
		v = s.publish(rt.Seal(v.Succeed([]byte(strings.Replace(string(v.Text), from, to, 1))), "bob", "safe"))
	}
	replace(old, old+fresh)
	file := rt.WriteKey(s.alice.home, "new")

	s.shell("cp " + file + " unlocked; ssh-keygen -q -p -N passphrase -f " + file)
	s.alice.do("rule sign *").tells("needs a passphrase", "DOMINION_SSH_KEY")
	noError(t, os.Rename(s.dir+"/unlocked", file))

	s.alice.do("schedule sign trim")
	s.alice.do("rule sign *")
	replace(old, "")
	s.bob.do("schedule show trim").prints("trim, active")
	s.bob.do("rule list").lacks("stopped")
}

func TestFleetHintsLeadToTheSubOverlord(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	_, token := s.token("low.sub", "--role", "overlord", "--name", "low")
	low, flags := s.below("low", "--token-file", token, "--config", s.dir+"/overlord.yaml")
	low.up(flags...)
	low.startConfigured("low-1")
	low.await(1)
	flag := " --context alice --overlord " + low.address
	low.root.sees("status", "version 1")

	c := s.alice.try("run low-1 --async" + flag + " -- true")
	id := c.awaitRequest()
	s.bob.try("approve --yes "+id).exits(1).tells("at the overlord overlord", "--overlord")
	s.root.sees("events --open", "is pending at the sub-overlord low")
	hint := regexp.MustCompile(`dominion (approve .*)`).FindStringSubmatch(c.err.String())[1]
	s.bob.try(hint).exits(1).tells("--context NAME") // His login is for the top.
	s.bob.do(hint + " --context bob --yes")

	c = s.alice.do("call low-1 test.ping --at +1h" + flag)
	s.alice.do(regexp.MustCompile(`dominion ((?:--\S+ \S+ )*job cancel .*)`).FindStringSubmatch(c.err.String())[1])
}

func TestFleetSettingFailsOnlyIfAllItsMachinesRefuseIt(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.setPolicy("- {operators: '*', methods: '@admin', targets: '*'}")
	dave, ran := s.login("dave"), s.ledger("ran")
	dave.run("run", "db1", "--shell", "--", ran.command(0)).tells("personal signature")
	ran.once(0)

	s.agents["web1"].stop()
	s.await(1)
	const schedule, rule = "schedule set trim * --every 300d -- true", "rule set * first --when false"
	dave.ends(1, schedule).tells("not run anywhere")
	for _, line := range []string{rule, rule, "rule set * second --when false"} {
		dave.ends(1, line).tells("apply nowhere")
	}
	dave.do("rule remove * second")
	dave.do("schedule set later new* --every 300d -- true")

	s.root.do("maintenance set db1 --for 1h")
	s.alice.do("schedule set maintained db1 --every 300d -- true")
	s.alice.do("schedule set offline web1 --every 300d -- true")

	s.minion("open1")
	s.await(2)
	dave.do(schedule)
	dave.do(rule)
}
