package policy

import (
	"errors"
	"strings"
	"testing"

	"dominion/internal/text/config"
	"dominion/module"
)

const admins = `- {operators: alice, methods: "@admin", targets: "*"}
- {operators: bob, methods: "@look, @Admin", targets: "web*"}`

func TestAdminHasEveryRightWithinItsTargets(t *testing.T) {
	p, alice, bob := parse(t, admins), Subject{Name: "alice"}, Subject{Name: "bob"}
	for _, action := range Actions() {
		for _, right := range action.Rights() {
			if !p.Allow(alice, right, Anywhere) || p.Allow(bob, right, Anywhere) {
				t.Errorf("%s is not for alice alone", right)
			}
		}
	}
	for _, right := range []string{"command.run", "site.deploy", Maintenance.Name} {
		if !p.Allow(bob, right, "web1") || p.Allow(bob, right, "db1") {
			t.Errorf("bob's right to %s does not follow his targets", right)
		}
	}
}

func TestOnlyALimitedAdminCausesAWarning(t *testing.T) {
	p := parse(t, admins)
	if got := p.Unknown([]module.Schema{{Name: "test.ping"}}, nil); got != nil {
		t.Errorf("Unknown = %q", got)
	}
	if got := p.Grants([]string{"command.run"}, []string{"web1"}); len(got) != 1 || got[0].Operators != "bob" {
		t.Errorf("Grants = %v; want only bob's line", got)
	}
}

func TestRosterRefusesAdmin(t *testing.T) {
	lines, err := config.Document([]byte(admins))
	if err != nil {
		t.Fatal(err)
	}
	_, err = ParseRoster(lines.Content, &Members{People: []string{"alice", "bob"}})
	if !errors.Is(err, ErrPolicy) || !strings.Contains(err.Error(), "line 1: @admin") {
		t.Errorf("ParseRoster = %v", err)
	}
}
