package mcpserver

import (
	"os"
	"strings"
	"testing"

	"dominion/internal/front/assistant"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

func useEmptyHome(t *testing.T) string {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", "")
	t.Setenv("SSH_AUTH_SOCK", "")
	return home
}

func TestRepeatedSetupKeepsItsPrivateKey(t *testing.T) {
	useEmptyHome(t)
	s := assistant.Setup{Operator: "bot", Targets: "*", Approvers: "ops"}
	first, second := rt.Must(buildSetupDocument(s, "")), rt.Must(buildSetupDocument(s, ""))

	if first.RosterPerson != second.RosterPerson || !strings.HasPrefix(first.RosterPerson, "  bot: ssh-ed25519 ") {
		t.Errorf("the roster gets %q, and then %q", first.RosterPerson, second.RosterPerson)
	}
	if mode := rt.Must(os.Stat(first.Key)).Mode().Perm(); mode != 0o600 {
		t.Errorf("the key has the mode %o", mode)
	}
	if steps := first.formatSteps(); strings.Contains(steps, "PRIVATE") || strings.Contains(steps, "%!") {
		t.Errorf("the steps are:\n%s", steps)
	}
}

func TestSetupRefusesNamesThatWouldGiveWrongLines(t *testing.T) {
	for _, s := range []assistant.Setup{
		{Operator: "root", Targets: "*", Approvers: "ops"},
		{Operator: "*", Targets: "*", Approvers: "ops"},
		{Operator: "bot.only.test.ping", Targets: "*", Approvers: "ops"},
		{Operator: "bot", Targets: "web[", Approvers: "ops"},
		{Operator: "bot", Targets: "*", Approvers: "ops,Bot"},
		{Operator: "bot", Targets: "*", Approvers: "*"},
		{Operator: "bot", Targets: "*", Approvers: " "},
	} {
		if checkSetup(&s) == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}

func TestKeyOfAnApproverInTheSameAccountGetsAWarning(t *testing.T) {
	home := useEmptyHome(t)
	v := rt.First(roster.DigestOf(nil), "{teams: ops, methods: '*', targets: '*'}", "bot")
	rt.WriteKey(home, "bot")
	if warnings := describeOtherKeys(v, "bot"); len(warnings) > 0 {
		t.Errorf("its own key gives %q", warnings)
	}

	rt.WriteKey(home, "bob")
	if warnings := describeOtherKeys(v, "bot"); len(warnings) != 1 || !strings.Contains(warnings[0], "can sign as bob") {
		t.Errorf("bob's key gives %q", warnings)
	}
}
