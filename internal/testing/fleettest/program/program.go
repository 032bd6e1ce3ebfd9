package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Today returns the path of the program that users get.
func Today(t testing.TB) string { return find(t, "dominion") }

// Provisiond returns the path of the small program for initial file systems.
func Provisiond(t testing.TB) string { return find(t, "provisiond") }

// ARM64 returns the path of the program in the packages for arm64. Only the night builds it.
func ARM64(t testing.TB) string { return filepath.Join(find(t, "linux-arm64"), "dominion") }

// Faults returns the path of a program that drops and doubles frames: see internal/wire/session/faults.go.
// It is the build of [Clock]; variables of the environment turn each ability on.
func Faults(t testing.TB) string { return Clock(t) }

// Clock returns the path of a program whose clock a test can move: see package clock.
func Clock(t testing.TB) string { return find(t, "dominion-clock") }

// Source returns the top folder of the repository.
func Source(t testing.TB) string {
	t.Helper()
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatalf("go env GOMOD: %v", err)
	}
	return filepath.Dir(strings.TrimSpace(string(out)))
}

// builds has a function for each name that runs make once.
var builds sync.Map

func find(t testing.TB, name string) string {
	t.Helper()
	// The program would inherit the developer's variable. The runner unsets it too, but go test alone does not.
	if err := os.Unsetenv("DOMINION_STATE"); err != nil {
		t.Fatal(err)
	}

	if dir := os.Getenv("DOMINION_PROGRAMS"); dir != "" {
		return filepath.Join(dir, name)
	}
	top := Source(t)
	build, _ := builds.LoadOrStore(name, sync.OnceValues(func() ([]byte, error) {
		// The lock keeps the tests of other packages from writing the same file.
		return exec.Command("flock", filepath.Join(top, "Makefile"), "make", "-C", top, "bin/"+name).CombinedOutput()
	}))
	if out, err := build.(func() ([]byte, error))(); err != nil {
		t.Fatalf("make bin/%s: %v\n%s", name, err, out)
	}
	return filepath.Join(top, "bin", name)
}
