package copy

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/module"
)

func TestPutReportIsBounded(t *testing.T) {
	o, entries := &overlordOf{}, []blob.Entry{dirOf(".")}
	for i := range 2000 {
		entries = append(entries, o.file(fmt.Sprintf("%04d", i), strings.Repeat("line\n", 1000), 0o644))
	}
	in := o.order(t, t.TempDir()+"/new", entries...)
	in.DryRun, in.Diff = true, true
	out, err := o.put(t, in)
	must(t, err)
	b, err := json.Marshal(out)
	if err != nil || len(b) > module.MaxOutput/4 || len(out.Changes)+out.MoreChanges != len(entries) || !strings.Contains(out.Diff, "+line\n") {
		t.Errorf("%d bytes with %d and %d changes, %v", len(b), len(out.Changes), out.MoreChanges, err)
	}
	if pulled := o.gave - in.ManifestSize; pulled > 100_000 {
		t.Errorf("%d bytes were pulled for a diff of %d", pulled, len(out.Diff))
	}
}
