package simtest

import (
	"strings"
	"testing"
	"time"
)

// takeOver types each command that follows "to keep" in a text.
func (u *user) takeOver(text string) {
	u.site.t.Helper()
	typed := 0
	for line := range strings.Lines(text) {
		if _, advice, hasAdvice := strings.Cut(line, "to keep "); hasAdvice {
			_, command, _ := strings.Cut(advice, "dominion ")
			command, _, _ = strings.Cut(command, `"`) // A log has quotes.
			u.do(strings.ReplaceAll(command, "'", ""))
			typed++
		}
	}
	if typed == 0 {
		u.site.t.Fatalf("no command takes the work over:\n%s", text)
	}
}

const bobsLine = `- {operators: bob, methods: "@admin", targets: "*"}
- {operators: bob, methods: "*", targets: "*"}
`

// startAlicesWork lets alice sign a schedule and a rule for two machines.
func startAlicesWork(s *site) (bob *user) {
	s.config.Policy = s.write("policy.yaml", bobsLine)
	s.start(0)
	s.minion("m1")
	s.minion("m2")
	s.Await(2)
	alice, bob := s.login("alice"), s.login("bob")
	s.root.do("group set web m1,m2")
	s.root.do("label set m1,m2 env=test")
	s.setPolicy(bobsLine + `- {operators: alice, methods: rules.set, targets: "*"}
- {operators: alice, read: "*", targets: "*"}
- {operators: alice, methods: test.ping, targets: "@web", when: 'labels.env == "test"'}`)
	alice.do("schedule set ping m1,m2 --every 10s --steps " + s.write("steps.yaml", "- call: test.ping"))
	alice.do("rule set * always --when true")
	return bob
}

func (s *site) wantBobsWork() {
	s.t.Helper()
	time.Sleep(time.Minute)
	s.root.do("schedule show ping").prints("ping, active, signed by bob", "2 ok")
	s.root.do("status").lacks("not in force", "is stopped")
	s.awaitRules("m1", "always")
}

func TestReloadListsTheWorkThatItStops(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		bob := startAlicesWork(s)
		s.setPolicy(bobsLine)
		said := s.Host.Log()
		for _, want := range []string{"stops the schedule ping, signed by alice;", "stops the rules for *, signed by"} {
			if !strings.Contains(said, want) {
				t.Errorf("the reload does not say %q", want)
			}
		}
		s.root.do("schedule list").prints("blocked").lacks("active")
		s.root.sees("status", "ping is stopped, because the policy denies it to alice; to keep it")

		s.setPolicy(bobsLine)
		if n := strings.Count(s.Host.Log(), "this stops"); n != 2 {
			t.Errorf("two reloads have named stopped work %d times; want 2", n)
		}
		bob.takeOver(said)
		s.wantBobsWork()
	})
}

func TestRemovalOfAnOperatorListsTheWorkThatItStops(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		bob := startAlicesWork(s)
		removal := bob.do("operator remove alice").prints("schedule ping", "rules for *")
		s.root.do("schedule list").lacks("active")
		bob.takeOver(removal.out.String())
		s.wantBobsWork()
	})
}

func TestChangeOfAGroupOrLabelListsTheWorkThatItStops(t *testing.T) {
	for change, want := range map[string]string{
		"group set web m1":      "this stops the schedule ping, signed by alice, on m2; to keep it",
		"label set m2 env=prod": "this stops the schedule ping, signed by alice, on m2; to keep it",
		"group delete web":      "this stops the schedule ping, signed by alice; to keep it",
	} {
		t.Run(change, func(t *testing.T) {
			simulate(t, func(_ *testing.T, s *site) {
				bob := startAlicesWork(s)
				bob.do("label set m2 rack=7").neverTells("this stops")
				bob.takeOver(bob.do(change).tells(want).err.String())
				s.wantBobsWork()
			})
		})
	}
}

func TestDeletionOfAGroupListsItsRules(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		bob := startAlicesWork(s)
		bob.do("group set db m1")
		s.root.do("rule set db second --when true")
		bob.do("group add db m2").neverTells("this stops")
		bob.do("group delete db").tells("this stops the rules for the deleted group db, signed by root")
		s.awaitRules("m1", "always")
		bob.do("group set db m1")
		s.awaitRules("m1", "always", "second")
	})
}
