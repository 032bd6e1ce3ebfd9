package orders

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/fetch"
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
	if got, want := c.describeProgress(jobview.NewMeter()), "17 of 22 files, 170 B of 220 B"; got != want {
		t.Errorf("the progress is %q; want %q", got, want)
	}
}

// A machine that says that it sent everything, and of which nothing arrived, is told of.
func TestFetchOfNothing(t *testing.T) {
	header, err := json.Marshal(copy.Frame{Path: ".", End: true})
	if err != nil {
		t.Fatal(err)
	}
	end := append(binary.AppendUvarint(nil, uint64(len(header))), header...)

	f := fetch.NewWriter(t.TempDir(), "/x")
	if err := f.Take(&client.Output{Machine: "m1", Stream: "stdout", Data: end}); err != nil {
		t.Fatal(err)
	}
	f.Answered([]string{"m1"})
	if err := judgeFetch(nil, f, nil); err != nil {
		t.Errorf("everything arrived: %v", err)
	}
	f.Answered([]string{"m2", "m3"})
	err = judgeFetch(nil, f, nil)
	if e, ok := errors.AsType[*cli.ExitError](err); !ok || e.Code != cli.ExitIncomplete || !strings.Contains(err.Error(), "2 machines are incomplete: m[2,3]: the transfer did not finish") {
		t.Errorf("nothing arrived of two: %v", err)
	}
}
