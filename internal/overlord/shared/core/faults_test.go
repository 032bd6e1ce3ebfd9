package core_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
)

// complaints keeps what Sweep would fail a test with.
type complaints struct {
	testing.TB
	text string
}

func (c *complaints) Errorf(format string, args ...any) { c.text += fmt.Sprintf(format, args...) }

func TestSweepFindsAFaultThatIsSwallowed(t *testing.T) {
	co, faults := coretest.OpenWithFaults(t)
	for _, c := range []struct {
		name, within, want string
		swallow            bool
	}{
		{"passed on", "core_test.", "", false},
		{"swallowed", "core_test.", "statement 2 of core_test. failed, and the caller got: <nil>", true},
		{"another function", "jobs.", "the store was not used within jobs.", false},
	} {
		seen := &complaints{TB: t}
		faults.Sweep(seen, c.within, func() error {
			err := co.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
				if err := metatest.Set(t.Context(), tx, "key", "value"); !c.swallow {
					return err
				}
				return nil
			})
			if err == nil {
				_, err = metatest.Get(t.Context(), co.Storage.DB, "key")
			}
			return err
		})
		if !strings.Contains(seen.text, c.want) || c.want == "" && seen.text != "" {
			t.Errorf("%s: Sweep says %q; want %q", c.name, seen.text, c.want)
		}
	}
}
