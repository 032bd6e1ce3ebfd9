//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
)

// python returns a user whose program is Python, with modules from a folder.
func (s *site) python(modules string) *user {
	s.t.Helper()
	u := s.user("python", "DOMINION_STATE="+s.state, "DOMINION_PROGRAM="+s.binary, "PYTHONPATH="+modules, "PYTHONDONTWRITEBYTECODE=1", "PYTHONUTF8=1")
	u.binary = partner.Python()
	for _, path := range []string{u.binary, modules} {
		if _, err := os.Stat(path); err != nil {
			s.t.Skipf("SKIPPED: %v", err)
		}
	}
	return u
}

func glob(t *testing.T, pattern string, least int) []string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) < least {
		t.Fatalf("%s matches %q, %v; want at least %d", pattern, files, err, least)
	}
	return files
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Scripts for Func's client, and for ours, reach machines through two layers of sub-overlords.
func TestFleetPython(t *testing.T) {
	t.Parallel()
	runPythonScripts(t, program.Source(t))
}

// The package of the last release passes its own tests with today's program. They include set_schedule.
func TestFleetReleasedPythonPackage(t *testing.T) {
	t.Parallel()
	runPythonScripts(t, program.LastReleaseSource(t))
}

// liftedRefusals gives the last release's scripts another refusal where theirs is gone, so that no unit is reloaded.
var liftedRefusals = strings.NewReplacer(
	`reload=["nginx", "nftables"]`, `apply="reboot"`, `"--must-reconnect" in`, `"stops the agent" in`)

// runPythonScripts runs the scripts of a source's Python package, with that package.
func runPythonScripts(t *testing.T, source string) {
	modules := filepath.Join(source, "clients/python")
	top, _, _ := tree(t, program.Today(t))
	top.root.run("map", "build").exits(0)
	for _, want := range glob(t, modules+"/tests/*.out", 9) {
		script := strings.TrimSuffix(want, "out") + "py"
		if text := fileText(t, script); liftedRefusals.Replace(text) != text {
			script = top.write(filepath.Base(script), liftedRefusals.Replace(text))
		}
		// -S leaves only the standard library.
		c := top.python(modules).run("-S", "-W", "error", script)
		if diff := cmp.Diff(fileText(t, want), c.out.String()); diff != "" || !c.cmd.ProcessState.Success() {
			t.Errorf("%s (-want +got):\n%s%s", filepath.Base(want), diff, c.err)
		}
	}
}

// Scripts for Ganeti print the same with its client and with ours. The candidates are machines of a sub-overlord.
func TestFleetPythonConfd(t *testing.T) {
	t.Parallel()
	modules := filepath.Join(program.Source(t), "clients/python")
	top := startSite(t, program.Today(t), 0)
	_, token := top.token("sub.token", "--role", "overlord", "--name", "sub")
	sub, flags := top.below("sub", "--token-file", token)
	q := quorumOf(sub, 3, flags...)
	ganeti := q.python("/usr/share/ganeti/default")
	ganeti.binary = "/usr/bin/python3" // Ganeti needs Debian's libraries.
	for _, script := range glob(t, modules+"/tests/ganeti_*.py", 5) {
		prints := func(python *user, script string) string {
			return python.run(script, q.file, strconv.Itoa(q.port), q.addresses(q.names...)).exits(0).prints("m01").out.String()
		}
		ours := q.write("ours.py", strings.ReplaceAll(fileText(t, script), "from ganeti", "from dominion"))
		if diff := cmp.Diff(prints(ganeti, script), prints(q.python(modules), ours)); diff != "" {
			t.Errorf("%s (-Ganeti +ours):\n%s", filepath.Base(script), diff)
		}
	}
}

// func-build-map does what Func's manual says, on a machine that never had Func and with a map of Func's own.
func TestFleetFuncMapFile(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: a mount namespace needs root")
	}
	s := startSite(t, program.Today(t), 1)
	s.root.run("links", s.dir).exits(0)
	lib, u := t.TempDir(), s.user("cron", "DOMINION_STATE="+s.state)
	u.binary = "unshare"
	build := func(flags, want string) *command {
		t.Helper()
		c := u.run("-m", "sh", "-ec", "mount --bind "+lib+" /var/lib; ./func-build-map "+flags).exits(0)
		if got := fileText(t, lib+"/func/map"); got != want {
			t.Errorf("func-build-map %s wrote %q; want %q", flags, got, want)
		}
		return c
	}
	const fresh = "---\nm01: {}\n"
	if said := build("-a", fresh).silent().err.String(); said != "" {
		t.Errorf("cron would mail %q", said)
	}
	os.WriteFile(lib+"/func/map", []byte("---\nold:\n    y: {}\n    a_b: {}\n"), 0o644)
	s.root.run("map", "route", "*", "--map", lib+"/func/map").exits(0).tells("a_b")
	build("-a", fresh+"old:\n    'y': {}\n").tells("a_b")
	build("", fresh)
	os.WriteFile(lib+"/func/map", []byte("["), 0o644)
	build("-a", fresh).tells("the fresh one replaces it")
}

// A script reaches a machine that is newer than Func's file, and two fleets on one host never share a map.
func TestFleetPythonUsesItsOverlordsMap(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: a mount namespace needs root")
	}
	first, second := startSite(t, program.Today(t), 1), newSite(t, program.Today(t))
	second.up("--autosign", "other*")
	second.minion("other1")
	second.await(1)
	lib, bin := t.TempDir(), t.TempDir()
	first.root.run("links", bin).exits(0)
	run := func(s *site, script string) *command {
		t.Helper()
		u := s.python(filepath.Join(program.Source(t), "clients/python"))
		u.binary = "unshare"
		return u.run("-m", "sh", "-ec", "mount --bind "+lib+" /var/lib; PATH="+bin+":/usr/bin; "+script)
	}
	const ping = `python3 -c 'from func.overlord.client import Overlord
print(sorted(Overlord("*", delegate=True).test.ping()))'`

	// A map from Func serves only this host's own overlord, until that has one.
	run(first, `mkdir /var/lib/func /var/lib/dominion; echo 'm01: {}' >/var/lib/func/map
		ln -s "$DOMINION_STATE" /var/lib/dominion/overlord; unset DOMINION_STATE; `+ping).exits(0).prints("['m01']")
	run(second, ping).exits(0).prints("['other1']")
	run(second, "install -D /dev/null real/func-build-map; PATH=$PWD/real "+bin+"/func-build-map").
		exits(0).tells("belongs to", "real/func-build-map")

	run(second, "func-build-map").exits(0).tellsNothing()
	second.minion("other2")
	second.await(2)
	second.root.run("map", "build", "--append").exits(0)
	run(second, ping).exits(0).prints("['other1', 'other2']").tellsNothing()

	run(first, "func-build-map --append").exits(0).tells("belongs to another fleet")
	run(second.sub(second, "site"), "func-build-map").exits(0).tells("belongs to another fleet or overlord")
	run(first, ping).exits(0).prints("['m01']").tellsNothing()
	if got := fileText(t, lib+"/func/map"); got != "---\nother1: {}\n" {
		t.Errorf("the copy is %q; want only the machine of the fleet that wrote it first", got)
	}
	run(first, "rm /var/lib/func/map; func-build-map; cat /var/lib/func/map").exits(0).prints("m01")
}
