// Package wait lets a test wait for a condition. It is the only clock of a test that a
// machine may lose against: it ends what hangs.
package wait

import (
	"testing"
	"time"
)

// Patience is how long a test waits before it takes something for hung. Nothing that works
// takes nearly as long, on a slow machine that does other work too.
const Patience = time.Minute

// Until polls a condition, and fails the test when it is not true within Patience.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Within(t, Patience, what, ok)
}

// Within is Until with another limit. The pauses grow, since a condition may start a process
// and other tests need the cores.
func Within(t testing.TB, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); {
		waited := time.Since(began)
		if waited > limit {
			t.Fatalf("it did not come true within %s that %s", limit, what)
		}
		time.Sleep(min(2*time.Millisecond+waited/10, 500*time.Millisecond))
	}
}
