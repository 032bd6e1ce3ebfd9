package settings

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/text/config"
)

func TestWrongValueIsNamedByItsKey(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"log_level: loud":                         `log_level: "loud" is not a valid level`,
		"max_jobs: -1":                            "max_jobs: -1",
		"guard: -1":                               "guard: -1",
		"name: a b":                               "name: ",
		"listen: here":                            "listen: ",
		"metrics_listen: 192.0.2.1:9235":          "is not a loopback address",
		"names: [a/b]":                            `names: "a/b" is neither`,
		"store: mysql://db1/dominion":             "store: ",
		"backup: {dir: here}":                     "backup: dir: ",
		"backup: {keep: -1}":                      "backup: keep: ",
		"retention: {results: 2d, audit: 1d}":     "retention: audit: ",
		"streams: {window: 1K}":                   "streams: window: ",
		"streams: {per_operator: -1}":             "streams: per_operator: ",
		"groups: {dir: here}":                     "groups: dir: ",
		"hooks: {dir: here}":                      "hooks: dir: ",
		"hooks: {proxy: 'ftp://proxy'}":           "hooks: proxy: ",
		"hooks: {proxy: 'http://a:b@proxy:80'}":   "other users can read this file",
		"hooks: {allow_networks: [here]}":         "hooks: allow_networks: ",
		"address: a b":                            "address: ",
		"autosign: [{networks: [10.0.0.0/8]}]":    "autosign rule 1: names is missing",
		"autosign: [{names: a, networks: [ten]}]": "autosign rule 1: networks: ",
		`provision: {kernel_args: "a\x01"}`:       "provision.kernel_args: ",
	} {
		c, err := config.Parse[Config]("overlord.yaml", []byte(text))
		if err == nil {
			c.Name = cmp.Or(c.Name, "dc1")
			err = c.Check()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
	if err := (Config{Blobs: BlobConfig{Max: -1}}).Check(); err == nil || !strings.Contains(err.Error(), "blobs.max") {
		t.Errorf("a negative size of the cache: %v", err)
	}
}

func TestShortFormsAreCompleted(t *testing.T) {
	t.Parallel()
	level := new(slog.LevelVar)
	c, err := Config{
		Name: "DC1", Listen: "7", MetricsListen: "9235", Names: []string{"::1", "Web."}, LogLevel: "warn", Level: level,
	}.WithDefaults()
	got := append([]string{c.Name, c.Listen, c.MetricsListen, level.Level().String()}, c.Names...)
	if want := []string{"dc1", ":7", "127.0.0.1:9235", "WARN", "::1", "web"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("WithDefaults() has %q, %v; want %q", got, err, want)
	}
	if err := (Config{Name: "dc1", MetricsListen: "localhost:9235"}).Check(); err != nil {
		t.Errorf("metrics on localhost: %v", err)
	}
}

func TestOverlordKeepsItsFirstName(t *testing.T) {
	t.Parallel()
	unnamed, err := Config{}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	if err := unnamed.KeepName("first"); err != nil || unnamed.Name != "first" {
		t.Errorf("on a renamed host it is %q, %v; want first", unnamed.Name, err)
	}
	named := Config{Name: "second"}
	if err := named.KeepName("first"); err == nil || !strings.Contains(err.Error(), `cannot be renamed to "second"`) {
		t.Errorf("KeepName = %v; want a refusal", err)
	}
}

func TestGivenTokenOverridesItsFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("filed\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]Config{
		"": {}, "filed": {TokenFile: file}, "given": {Token: "given", TokenFile: file},
	} {
		if got, err := c.JoinToken(); err != nil || got != want {
			t.Errorf("JoinToken() = %q, %v; want %q", got, err, want)
		}
	}
}

func TestRulesOfApprovalMayOmitTheNetwork(t *testing.T) {
	t.Parallel()
	c, err := config.Parse[Config]("overlord.yaml", []byte("provision: {approve: all}"))
	if err != nil {
		t.Fatal(err)
	}
	rules, err := c.Provision.ApprovalRules()
	if err != nil || len(rules) != 1 || rules[0].MAC != "*" || rules[0].Network.IsValid() {
		t.Errorf("ApprovalRules() = %v, %v; want one for every node", rules, err)
	}
}

func TestNodesFilesStayApartFromTheKeys(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for link, to := range map[string]string{"dead": "none", "here": "."} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		files, state, want string
		off                bool
	}{
		{files: "other", state: "state"},
		{files: "state/perceus", state: "state"},
		{files: "state", state: "state", off: true},
		{files: "state", state: "state", want: "nodes would read the overlord's keys"},
		{files: "here", state: "state", want: "nodes would read the overlord's keys"},
		{files: "state/ca/x", state: "state", want: "contains the overlord's own files"},
		{files: "dead", state: "state", want: "provision.statedir: " + dir + "/dead is a dangling"},
		{files: "other", state: "dead", want: "state: " + dir + "/dead is a dangling"},
	} {
		c := Config{Name: "dc1", State: filepath.Join(dir, tt.state)}
		c.Provision = ProvisionConfig{Enabled: !tt.off, Statedir: filepath.Join(dir, tt.files)}
		err := c.Check()
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
