package overlord

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/settings"
)

// Node scripts and files must not be where the keys are, by whatever name.
func TestProvisionStatedirIsNotTheState(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state := filepath.Join(dir, "srv", "state")
	for _, d := range []string{filepath.Join(state, "ca"), filepath.Join(dir, "other")} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, to := range map[string]string{"tostate": state, "tosrv": filepath.Join(dir, "srv"), "toother": filepath.Join(dir, "other"), "dead": filepath.Join(dir, "none")} {
		if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, x := range []struct {
		statedir, want string
	}{
		{"", ""},
		{filepath.Join(state, "perceus"), ""},
		{filepath.Join(dir, "other"), ""},
		{filepath.Join(dir, "toother"), ""},
		{filepath.Join(dir, "new", "deep"), ""},
		{filepath.Join(state, "..", "..", "other"), ""},
		{filepath.Join(dir, "srv", "state2"), ""},
		{filepath.Join(dir, "tostate", "perceus"), ""},
		{state, "contains it"},
		{state + "/", "contains it"},
		{filepath.Join(state, "x", ".."), "contains it"},
		{filepath.Dir(state), "contains it"},
		{dir, "contains it"},
		{"/", "contains it"},
		{filepath.Join(dir, "tostate"), "contains it"},
		{filepath.Join(dir, "tosrv"), "contains it"},
		{filepath.Join(dir, "tosrv", "state"), "contains it"},
		{filepath.Join(state, "ca"), "own files"},
		{filepath.Join(state, "ca", "x"), "own files"},
		{filepath.Join(state, "minion"), "own files"},
		{filepath.Join(dir, "dead"), "dangling"},
	} {
		for _, st := range []string{state, filepath.Join(dir, "tostate")} {
			_, err := settings.Config{State: st, Name: "x", Provision: settings.ProvisionConfig{Enabled: true, Statedir: x.statedir}}.WithDefaults()
			if x.want == "" && err != nil || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
				t.Errorf("statedir %q, state %q: %v; want %q", x.statedir, st, err, x.want)
			}
		}
	}
	// The daemon looks itself, too: the configuration may have been checked before a link was made.
	cfg := settings.Config{
		Root: t.TempDir(), State: state, Name: "x", Listen: "127.0.0.1:0",
		Provision: settings.ProvisionConfig{Enabled: true, Statedir: filepath.Dir(state)},
	}
	if err := Run(t.Context(), cfg, nil); err == nil || !strings.Contains(err.Error(), "contains it") {
		t.Errorf("the overlord starts: %v", err)
	}
}
