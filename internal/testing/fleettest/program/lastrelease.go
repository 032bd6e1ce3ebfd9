package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// LastRelease returns the path of the last release's program. In a checkout without that commit it skips the test.
func LastRelease(t testing.TB) string {
	t.Helper()
	commit := readMakeVariable(t, "LAST_RELEASE")
	path := find(t, "dominion-"+commit)
	if _, err := os.Stat(path); err != nil {
		if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil {
			t.Fatalf("%v; make bin/dominion-%s builds it", err, commit)
		}
		t.Skipf("SKIPPED: this checkout lacks the released commit %s; git fetch --unshallow brings it", commit)
	}
	return path
}

// LastReleaseVersion returns the version that [LastRelease] reports.
func LastReleaseVersion(t testing.TB) string {
	t.Helper()
	return readMakeVariable(t, "LAST_RELEASE_VERSION")
}

// LastReleaseSource returns the folder from which [LastRelease] was built.
func LastReleaseSource(t testing.TB) string {
	t.Helper()
	LastRelease(t)
	return filepath.Join(Source(t), ".test", "released-"+readMakeVariable(t, "LAST_RELEASE"))
}

func readMakeVariable(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Source(t), "Makefile"))
	line := regexp.MustCompile(`(?m)^` + name + ` = (\S+)$`).FindSubmatch(text)
	if line == nil {
		t.Fatalf("the Makefile has no line %s (%v)", name, err)
	}
	return string(line[1])
}
