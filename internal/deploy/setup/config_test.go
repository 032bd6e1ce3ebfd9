package setup_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/deploy/setup"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/config"
	"dominion/packaging"
)

func checkSample[T interface{ Check() error }](t *testing.T, name string) {
	t.Helper()
	text, err := packaging.Files.ReadFile("etc/" + name)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Parse[T](name, regexp.MustCompile(`(?m)^#(\w)`).ReplaceAll(text, []byte("$1")))
	if err == nil {
		err = cfg.Check()
	}
	if err != nil {
		t.Errorf("%s with all keys turned on: %v", name, err)
	}
}

func TestSamples(t *testing.T) {
	t.Setenv("HOME", t.TempDir()) // The store's URL leads to ~/.pgpass.
	checkSample[settings.Config](t, "overlord.yaml")
	checkSample[minion.Config](t, "minion.yaml")
}

func TestConfigure(t *testing.T) {
	keys := []setup.Key{{Name: "name", Value: "007"}, {Name: "overlords", Value: []string{"[::1]:5"}, Yield: true}, {Name: "pin", Value: ""}}
	for name, c := range map[string]struct{ file, problem string }{
		"no file":            {},
		"no last line end":   {file: "# mine\nlog_level: debug"},
		"saved on Windows":   {file: "\ufefflog_level: debug\r\n"},
		"a key that yields":  {file: "overlords: [mine]\n"},
		"another value":      {file: "\nname: web2\n", problem: ":2 already sets name to a different value"},
		"a misspelt key":     {file: "nme: web2\n", problem: "nme"},
		"all keys in braces": {file: "{log_level: debug}\n", problem: "each key on its own line"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "minion.yaml")
			if c.file != "" {
				os.WriteFile(path, []byte(c.file), 0o600)
			}
			first, err := setup.Configure[minion.Config](path, keys...)
			if c.problem != "" {
				if err == nil || !strings.Contains(err.Error(), c.problem) {
					t.Errorf("Configure = %v; want %q", err, c.problem)
				}
				return
			}
			if err != nil || first.Save(t.Logf) != nil {
				t.Fatalf("not saved: %v", err)
			}
			again, err := setup.Configure[minion.Config](path, keys...)
			text, _ := os.ReadFile(path)
			if err != nil || again.Changed || again.Value.Name != "007" || len(again.Value.Overlords) != 1 || !strings.HasPrefix(string(text), c.file) {
				t.Errorf("the second time: %+v, %v; the file:\n%s", again, err, text)
			}
			if strings.Contains(string(text), "#name:") {
				t.Errorf("the key has not taken the place of its example:\n%s", text)
			}
		})
	}
}
