package minion

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/deploy/upgrade"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/text/config"
)

func settingsOf(t *testing.T, text string) (settings, error) {
	t.Helper()
	c := Must[Config](t)(config.Parse[Config]("minion.yaml", []byte("listen: 127.0.0.1\n"+text)))
	c.Root = t.TempDir()
	return c.check()
}

func TestInvalidKeyIsNamed(t *testing.T) {
	t.Parallel()
	for text, says := range map[string]string{
		`checks: {plugins: ["check_a -w 1"]}`: "checks: plugins: ",
		`checks: {commands: ["../sh -c x"]}`:  "checks: commands: ",
		`checks_dir: plugins`:                 "checks_dir: ",
		`terminal: {record: sometimes}`:       "terminal: record: ",
		`events: [{name: a, when: "1 +"}]`:    "when",
		"max_running: 2\nmax_streams: 3":      "max_streams: ",
	} {
		_, err := settingsOf(t, text)
		WantError(t, err, says)
	}
}

func TestShortAddressesAndTimesAreCompleted(t *testing.T) {
	t.Parallel()
	s := Must[settings](t)(settingsOf(t, "overlords: [':7000']\nterminal: {keep: 1d}"))
	if !slices.Equal(s.Overlords, []string{":7000"}) || s.terminal.settings().Keep != 24*time.Hour {
		t.Errorf("overlords %q, recordings kept for %s", s.Overlords, s.terminal.settings().Keep)
	}
	if got, err := (Confd{Listen: "web1.example.org"}).Address(); err != nil || got != "web1.example.org:1814" {
		t.Errorf("Address of a host name = %q, %v", got, err)
	}
}

func TestMissingUserOfChecksIsAWarning(t *testing.T) {
	t.Parallel()
	if got := (Checks{}).Warnings(t.Context()); got != nil {
		t.Errorf("warnings without a user: %q", got)
	}
	got := Checks{User: "no-such-user"}.Warnings(t.Context())
	if len(got) != 1 || !strings.Contains(got[0], "no-such-user") {
		t.Errorf("warnings = %q; want one about the user", got)
	}
}

func TestEveryCommandRefusesAnInvalidConfiguration(t *testing.T) {
	t.Parallel()
	c := configIn(t, NewFleet(t), DeadEnd(t))
	c.LogLevel = "loud"
	_, described := Describe(t.Context(), c)
	_, warned := PolicyWarningsOf(c)
	_, upgraded := UpgradeSettings(c)
	for _, err := range []error{described, warned, upgraded, Enrol(t.Context(), c, nil), EnrolOnce(t.Context(), c)} {
		WantError(t, err, "log_level: ")
	}
}

func TestPolicyIsCheckedWithTheConfiguration(t *testing.T) {
	t.Parallel()
	c := configIn(t, NewFleet(t), DeadEnd(t))
	c.Policy = filepath.Join(t.TempDir(), "policy.yaml")
	_, err := PolicyWarningsOf(c)
	WantError(t, err, "does not exist")
	_, err = UpgradeSettings(c)
	WantError(t, err, "does not exist")

	PutFile(t, c.Policy, "- {operators: alice, methods: '@admin', targets: '*'}")
	_, err = PolicyWarningsOf(c)
	WantError(t, err, "@admin is valid only in an overlord's policy")

	PutFile(t, c.Policy, "- {operators: alice, methods: 'test.ping,test.pnig', targets: '*'}")
	if got := Must[[]string](t)(PolicyWarningsOf(c)); len(got) != 1 || !strings.Contains(got[0], "test.pnig") {
		t.Errorf("warnings = %q; want one about the unknown method", got)
	}
	s := Must[upgrade.Settings](t)(UpgradeSettings(c))
	if s.State != c.State || !slices.Equal(s.Overlords, c.Overlords) {
		t.Errorf("UpgradeSettings = %+v", s)
	}
}
