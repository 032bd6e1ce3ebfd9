package jobs

import (
	"fmt"
	"testing"
	"time"
)

func TestNoOfflineMachineIsLeftOutOfTheNotes(t *testing.T) {
	own := make(map[string]time.Time)
	for i := 1; i <= 25; i++ {
		own[fmt.Sprint("m", i)] = time.Date(2027, 1, 1, 0, 0, i, 0, time.UTC)
	}
	const first, last = "2027-01-01T00:00:01Z", "2027-01-01T00:00:25Z"
	got := foldNotes(groupOffline(own, map[string][]string{first: {"below"}}))
	if len(got) != maxNotes || got[first] != "below,m1" || got[last] != "m[20-25]" {
		t.Errorf("the notes are %q", got)
	}
}
