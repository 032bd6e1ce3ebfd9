package access

import (
	"testing"
)

func TestSuggestedRosterEditStaysADryRun(t *testing.T) {
	p := proposal{isDryRun: true, key: "spare key"}
	if got, want := p.formatEditFlags("next"), "--file next --key 'spare key' --dry-run"; got != want {
		t.Errorf("formatEditFlags = %q; want %q", got, want)
	}
}
