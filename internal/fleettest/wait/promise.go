package wait

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// Alone reports whether the test has the machine to itself, as under `make promises`.
func Alone() bool { return os.Getenv("DOMINION_ALONE") != "" }

// Promise compares the time that something took with the most that it may take. A busy
// machine breaks any such limit, so the test fails only if it runs [Alone]. Otherwise Promise
// logs the figure, and `make promises` finds the test by that line.
func Promise(t testing.TB, what string, took, most time.Duration) {
	t.Helper()
	line := fmt.Sprintf("promise: %s: %s of %s", what, took.Round(time.Millisecond), most)
	if took > most && Alone() {
		t.Error(line + ", OVER")
		return
	}
	t.Log(line)
}
