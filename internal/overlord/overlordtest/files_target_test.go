package overlordtest_test

import (
	"testing"

	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
)

// A copy reuses the answer with which it has checked its target. The next order must not.
func TestPrefetchedTargetEndsWithItsOrder(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	c, err := f.Conn.Target("*", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"m01", "m02"} {
		new(overlordtest.FakeMinion).Connect(t, f, name)
		if err := c.Prefetch(t.Context(), "test.ping"); err != nil {
			t.Fatal(err)
		}
		job, err := c.Call(t.Context(), "test.ping", nil)
		if err != nil {
			t.Fatal(err)
		}
		job.Close()
		if len(job.Names) != i+1 {
			t.Errorf("order %d goes to %q", i+1, job.Names)
		}
	}
}
