package minion

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/modules/check"
	"dominion/internal/text/config"
	"dominion/module"
)

func TestMachineLimitsItsChecks(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{dir, filepath.Dir(dir)} { // The user nobody must reach the plugins.
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"check_a", "negate"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho ran as $(id -un)\n"),
			0o755); err != nil {
			t.Fatal(err)
		}
	}
	asNobody := "ran as nobody"
	const nobody = 65534
	if uid := os.Getuid(); uid != 0 && uid != nobody {
		asNobody = "cannot switch to user nobody"
	}
	for _, tt := range []struct{ checks, order, want string }{
		{`{}`, `"negate"`, "ran as"},
		{`{user: nobody}`, `"negate"`, asNobody},
		{`{user: no-such-user}`, `"check_a"`, "; set checks.user"},
		{`{plugins: []}`, `"check_a"`, "does not allow"},
		{"\n  plugins:\n  # - check_a", `"check_a"`, "does not allow"},
		{`{commands: ~}`, `"check_a"`, "does not allow"},
		{`{plugins: [check_a]}`, `"check_a","args":["-x"]`, "ran as"},
		{`{plugins: [check_a]}`, `"negate"`, "does not allow"},
		{`{commands: ["check_a -w 1,2"]}`, `"check_a","args":["-w","1,2"]`, "ran as"},
		{`{commands: ["check_a -w 1,2"]}`, `"check_a","args":["-w","1,2","-x"]`, "does not allow"},
		{`{commands: ["check_a -w 1,2"]}`, `"check_a","args":["-w 1,2"]`, "does not allow"},
		{`{commands: [[check_a, "a b"]]}`, `"check_a","args":["a b"]`, "ran as"},
		{`{commands: [check_a]}`, `"check_a","args":["-x"]`, "does not allow"},
	} {
		c, err := config.Parse[Config]("minion.yaml", []byte("checks: "+tt.checks))
		if err != nil {
			t.Fatal(err)
		}
		plugins := c.Checks.plugins("")
		if plugins.Fallback != check.Lib64Dir {
			t.Fatalf("the second directory is %q", plugins.Fallback)
		}
		plugins.Dir, plugins.Fallback = filepath.Join(dir, "missing"), dir
		table, err := module.NewTable([]module.Module{plugins.Module()})
		if err != nil {
			t.Fatal(err)
		}
		m, _ := table.Lookup("check.run")
		out, err := m.Run(t.Context(), nil, []byte(`{"plugin":`+tt.order+`}`))
		if err != nil {
			out = []byte(err.Error())
		}
		if !strings.Contains(string(out), tt.want) {
			t.Errorf("checks: %s, order %s: %s; want %q", tt.checks, tt.order, out, tt.want)
		}
	}
}
