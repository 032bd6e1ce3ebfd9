package orders

import (
	"errors"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/cli"
)

func TestNotesOfMachinesAreEscapedAndAreNoFailure(t *testing.T) {
	f := newFake(t, "web1", "web2")
	f.events = func(_ *apipb.CallRequest, send func(*apipb.CallEvent) error) error {
		notes := &apipb.JobNotes{Waits: map[string]string{"job 7\x1b[2J\nof ann": "web[1,2]"}}
		waits := &apipb.CallEvent{Event: &apipb.CallEvent_Progress{Progress: &apipb.Progress{Notes: notes}}}
		first, second := answeredBy("web1"), answeredBy("web2")
		first.GetResults().Detail, second.GetResults().Detail = "it overtook\x1b", "it overtook\x1b"
		second.GetResults().Output = []byte(`{"ok":false}`)
		return errors.Join(send(takenOver()), send(waits), send(waits), send(first), send(second), send(closedWith(2)))
	}

	for line, warningsInOutput := range map[string]int{
		"call web* fake.look": 0, "call web* fake.look -o json": 2, "call web* fake.look -o jsonl": 2,
		"call web* fake.look -o csv": 0, "run web* -- true": 0, "run web* --follow -- true": 0,
	} {
		code, out, errs := f.at(t, nil, strings.Fields(line)...)
		if code != cli.ExitOK || strings.Count(out, "overtook") != warningsInOutput || strings.Contains(out, "waits") ||
			strings.Count(out, `"warning"`) != warningsInOutput {
			t.Errorf("%s: exit status %d, output %q; want 0, and %d warnings", line, code, out, warningsInOutput)
		}
		for _, text := range []string{": web[1,2]: waits for job 7", ": warning: web[1,2]: it overtook"} {
			if strings.Count(errs, text) != 1 || strings.Contains(errs, "\x1b") || strings.Contains(errs, "\nof ann") {
				t.Errorf("%s: standard error is %q; want %q once, escaped", line, errs, text)
			}
		}
	}
}
