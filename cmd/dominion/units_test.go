package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/provisiond"
)

// unitSections are the keys that may stand in each section of our units. It is
// short on purpose: a key more is looked up before it is listed.
var unitSections = map[string][]string{
	"Unit": {"Description", "Documentation", "After", "Wants", "ConditionPathExists", "StartLimitIntervalSec"},
	"Service": {
		"Type", "ExecStart", "ExecReload", "Environment", "EnvironmentFile", "Restart", "RestartSec", "TimeoutStopSec", "KillMode", "Delegate", "LimitNOFILE",
		"NotifyAccess", "Nice", "NoNewPrivileges", "PrivateTmp", "ProtectHome", "ProtectSystem",
	},
	"Timer":   {"OnCalendar", "RandomizedDelaySec", "Persistent"},
	"Install": {"WantedBy"},
}

// readUnit returns "Section.Key" with its values; what systemd would not take is an error
// of the test.
func readUnit(t *testing.T, file string) map[string]string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	section, out := "", make(map[string]string)
	for i, line := range strings.Split(strings.TrimSuffix(string(b), "\n"), "\n") {
		switch key, value, ok := strings.Cut(line, "="); {
		case line == "" || line[0] == '#':
		case line[0] == '[' && strings.HasSuffix(line, "]"):
			section = line[1 : len(line)-1]
		case !ok || value == "" || !slices.Contains(unitSections[section], key):
			t.Errorf("%s:%d: %q in section %q", file, i+1, line, section)
		default:
			out[section+"."+key] = value
		}
	}
	return out
}

func listUnits(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("../../packaging/systemd/*")
	if err != nil || len(files) < 5 {
		t.Fatalf("units %q, %v", files, err)
	}
	return files
}

// The units run a command that exists.
func TestUnits(t *testing.T) {
	for _, file := range listUnits(t) {
		unit := readUnit(t, file)
		name := filepath.Base(file)
		switch filepath.Ext(name) {
		case ".service":
			words := strings.Fields(unit["Service.ExecStart"])
			if len(words) < 2 || words[0] != "/usr/local/bin/dominion" {
				t.Fatalf("%s runs %q", name, words)
			}
			checkWords(t, name, words[1:])
		case ".timer":
			if unit["Timer.OnCalendar"] != "daily" || unit["Timer.Persistent"] != "true" || unit["Timer.RandomizedDelaySec"] == "" || unit["Install.WantedBy"] != "timers.target" {
				t.Errorf("%s: %v", name, slices.Sorted(maps.Keys(unit)))
			}
			if _, err := os.Stat(strings.TrimSuffix(file, ".timer") + ".service"); err != nil {
				t.Errorf("%s starts nothing: %v", name, err)
			}
		default:
			t.Errorf("%s is neither a service nor a timer", name)
		}
	}
}

// checkWords wants a command line of ours that is right, flags and all.
func checkWords(t *testing.T, name string, words []string) {
	t.Helper()
	root := cli.NewApp(program(), os.Stdin, os.Stdout, os.Stderr, os.Getenv).Root()
	cmd, rest, err := root.Find(words)
	if err != nil || cmd == root {
		t.Fatalf("%s runs %q: %v", name, words, err)
	}
	if cmd.Name() == provisiond.Name { // it reads its words itself; -h stops it after that
		null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer null.Close()
		if code := provisiond.Main(t.Context(), provisiond.Invocation{Name: provisiond.Name, Args: append([]string{"-h"}, words[1:]...), Stdout: null, Stderr: os.Stderr}); code != 0 {
			t.Errorf("%s runs %q: exit code %d", name, words, code)
		}
	}
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	root.SetArgs(words)
	if err := root.ExecuteContext(t.Context()); err != nil {
		t.Errorf("%s runs %q (%q): %v", name, words, rest, err)
	}
}
