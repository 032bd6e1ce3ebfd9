//go:build system

package upgrade

import (
	"os"
	"testing"
)

func TestChildrenOfTheFormerProgramAreCollected(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("SKIPPED: this kernel lists no children")
	}
	// The child outlasts the shell, which would collect it otherwise.
	cmd := command(t, "", "sh", "-c", `sleep 0.1 & exec "$TESTS" reap $!`)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the child stays a zombie: %v, %s", err, out)
	}
}
