// Package venv gives a directory of modules the Python package of this checkout, for tests of Func modules.
package venv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/partner"
)

// Create makes an empty virtual environment in a directory of modules. It skips the test without Python.
func Create(t testing.TB, modules string) {
	t.Helper()
	if _, err := os.Stat(partner.Python()); err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	const script = `umask 022; "$0" -m venv --without-pip .venv`
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", script, partner.Python())
	cmd.Dir = modules
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make a virtual environment: %v\n%s", err, out)
	}
}

// Install copies the package of the checkout at source into that environment.
// Unless etc is empty, it takes the place of /etc/func.
func Install(t testing.TB, modules, source, etc string) {
	t.Helper()
	source, err := filepath.Abs(source)
	dirs, _ := filepath.Glob(filepath.Join(modules, ".venv/lib/python*/site-packages"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("the virtual environment has the directories %q, %v", dirs, err)
	}
	if err := os.CopyFS(dirs[0], os.DirFS(filepath.Join(source, "clients/python"))); err != nil {
		t.Fatal(err)
	}
	if etc == "" {
		return
	}
	line := fmt.Sprintf("import func.minion.modules.func_module as m; m.CONFIG_DIR = %q\n", etc)
	if err := os.WriteFile(filepath.Join(dirs[0], "etc.pth"), []byte(line), 0o644); err != nil {
		t.Fatal(err)
	}
}
