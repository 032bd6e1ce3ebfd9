package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fakeGo writes a program that answers go env with the given variables.
func fakeGo(t *testing.T, variables string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "go")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+variables+"\neval echo \\$$2\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestMakeWarnsOfOlderGo(t *testing.T) {
	text, err := os.ReadFile(top + "/go.mod")
	line := regexp.MustCompile(`(?m)^toolchain (go.*)`).FindSubmatch(text)
	if line == nil {
		t.Fatalf("go.mod has no toolchain line (%v)", err)
	}
	wanted := string(line[1])
	for version, warns := range map[string]bool{
		"go1.26.8": true, "go1.26rc1": true, wanted: false, wanted + " X:nodwarf5": false, "go1.100.0": false,
	} {
		cmd := exec.Command("make", "-C", top, "bin/provisiond", "BUILD=:", "GO="+fakeGo(t, "GOVERSION='"+version+"'"))
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "lacks the security fixes of "+wanted) != warns {
			t.Errorf("make with %s: %v; want a warning: %t\n%s", version, err, warns, out)
		}
	}
}

// Go refuses an overlay for a file in its module cache, where it keeps the toolchains that it has fetched.
func TestClockIsBuiltOutsideModuleCache(t *testing.T) {
	modules, cache := t.TempDir(), t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	if err := os.CopyFS(modules+"/toolchain", os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	roots := map[string]string{"/opt/go": "/opt/go", modules + "/toolchain": cache + "/dominion/toolchain"}
	for root, want := range roots {
		program := fakeGo(t, "GOMODCACHE="+modules+" GOROOT="+root)
		out, err := exec.Command(top+"/tools/overlay-goroot.sh", program).Output()
		if err != nil || string(out) != want+"\n" {
			t.Errorf("overlay-goroot.sh for %s = %q, %v; want %s", root, out, err, want)
		}
	}
	if _, err := os.Stat(cache + "/dominion/toolchain/public_names.py"); err != nil {
		t.Errorf("the copy is not whole: %v", err)
	}
}

func TestOnlyReleaseAndChecksDemandTheGoOfGoMod(t *testing.T) {
	c := newCheckout(t)
	c.write("go.mod", "module m\n\ntoolchain go1.99.1\n")
	for _, script := range []string{
		"tools/check-go.sh", "tools/licences.sh", "tools/portable.sh", "tools/testrun.sh", "tools/vulncheck.sh",
		"packaging/packages.sh", "packaging/release.sh", "bin/go",
	} {
		c.write(script, "#!/bin/sh\n[ \"$1\" = env ] || echo $GOTOOLCHAIN >>used\n")
	}
	for target, want := range map[string]string{
		"build": "local", "test": "local", "release": "go1.99.1", "night-checks": "go1.99.1", "vulncheck": "go1.99.1",
	} {
		got := c.mustRun("rm -f used; GOTOOLCHAIN=local make GO=bin/go " + target + " >&2 && sort -u used")
		if got != want+"\n" {
			t.Errorf("make %s uses the toolchains %q; want %s", target, got, want)
		}
	}
}

func TestReleaseNeedsMaintainerAndCommittedSource(t *testing.T) {
	script, err := os.ReadFile(top + "/packaging/release.sh")
	if err != nil {
		t.Fatal(err)
	}
	c := newCheckout(t)
	c.write("packaging/release.sh", string(script))
	for maintainer, want := range map[string]string{"": "MAINTAINER=", "somebody": "not committed"} {
		out, err := c.run("make release KEY=key URL=http://localhost MAINTAINER=" + maintainer + " 2>&1")
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("make release by %q: %v; want a failure with %q\n%s", maintainer, err, want, out)
		}
	}
}
