package labels

import (
	"fmt"
	"testing"

	"dominion/internal/machine/label"
)

func TestLabelPreviewHidesValuesThatTheCallerMayNotRead(t *testing.T) {
	before := map[string]label.Set{"db1": {"owner": "ann"}, "web1": {"owner": "bob"}}
	after := map[string]label.Set{"db1": {"owner": "eve"}, "web1": {"owner": "eve"}}
	var got string
	for _, d := range compareLabels(before, after, []string{"db1"}).Differences {
		got += d.Machines + "=" + d.Before + " "
	}
	if want := "db1=(hidden) web1=bob "; got != want {
		t.Errorf("old values = %q; want %q", got, want)
	}
}

func TestLabelPreviewOfALargeImportIsBounded(t *testing.T) {
	after := make(map[string]label.Set)
	for i := range maxLabelDifferences + 1 {
		after[fmt.Sprint("m", i)] = label.Set{"serial": fmt.Sprint(i)}
	}
	if p := compareLabels(nil, after, nil); len(p.Differences) != maxLabelDifferences || len(p.Notes) != 1 {
		t.Errorf("%d differences and the notes %q", len(p.Differences), p.Notes)
	}
}
