package service

import (
	"strings"
	"testing"
)

func TestListRefusesOnlyAStateThatNoUnitCanHave(t *testing.T) {
	for _, state := range []string{"", "failed", "running", "enabled", "masked", "not-found", "auto-restart"} {
		if err := checkState(state); err != nil {
			t.Errorf("checkState(%q) = %v; want no error", state, err)
		}
	}
	advice := map[string]string{"faild": "mean failed?", "Active": "mean active?", "xyz": "--state=help"}
	for state, want := range advice {
		if err := checkState(state); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("checkState(%q) = %v; want an error with %q", state, err, want)
		}
	}
}
