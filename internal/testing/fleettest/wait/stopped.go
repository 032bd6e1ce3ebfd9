package wait

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Stopped waits until a process that got SIGSTOP has stopped or ended. Until then, its threads may still answer.
func Stopped(t testing.TB, pid int) {
	t.Helper()
	Until(t, fmt.Sprintf("the process %d has stopped", pid), func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // The pattern is valid.
		for _, path := range threads {
			stat, err := os.ReadFile(path)
			_, state, _ := strings.Cut(string(stat), ") ")
			if err == nil && strings.IndexAny(state, "TZ") != 0 {
				return false
			}
		}
		return true
	})
}
