package cli

import (
	"testing"

	"dominion/call"
	"dominion/client"
	"dominion/internal/modules/copy"
)

func TestCopyExpectsNothingMoreOfFailedMachines(t *testing.T) {
	c := &copying{
		sent:     &client.Sent{Bytes: 100, RegularFiles: 10},
		unfailed: map[string]bool{"done": true, "half": true, "full": true, "away": true},
		have: map[string]copy.Progress{
			"done": {Have: 100, Files: 10}, "half": {Have: 50, Files: 5}, "full": {Have: 20, Files: 2},
		},
	}
	c.noteFailed(&client.Group{Status: call.Answered, Names: []string{"done"}})
	c.noteFailed(&client.Group{Status: call.Unreachable, Names: []string{"full", "away", "unknown"}})
	if got, want := c.describeProgress(newMeter()), "17 of 22 files, 170 B of 220 B"; got != want {
		t.Errorf("the progress is %q; want %q", got, want)
	}
}
