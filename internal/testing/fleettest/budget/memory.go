package budget

import (
	"os"
	"runtime/debug"
	"testing"
)

// ResetPeakMemory prepares for a command whose Maxrss is measured. Linux starts that value at the parent's peak, which
// may come from an earlier benchmark. The parent's present memory remains a lower bound.
func ResetPeakMemory(t testing.TB) {
	t.Helper()
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
		t.Fatal(err)
	}
}
