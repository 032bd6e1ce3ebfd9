package delegation_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/delegation"
)

// The clock of synctest moves only while all goroutines wait, so it counts the round trips in a row.
func TestBuildAsksManySubOverlordsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, want = time.Millisecond, 5
		probe, places := simulated(200, 2, roundTrip)
		began := time.Now()
		m, err := delegation.Build(t.Context(), probe, delegation.Options{Name: "top"})
		if err != nil || m.Count().Places != places {
			t.Fatal(m.Count(), err)
		}
		if got := int(time.Since(began) / roundTrip); got > want {
			t.Errorf("the map of 200 sub-overlords takes %d round trips in a row; want at most %d", got, want)
		}
	})
}
