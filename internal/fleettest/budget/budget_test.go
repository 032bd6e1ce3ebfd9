package budget

import "testing"

type outcome struct{ failed bool }

func (o *outcome) Fail() { o.failed = true }

func TestKnownMissFailsOnlyWhenItGetsWorse(t *testing.T) {
	for _, c := range []struct {
		measured, known float64
		failed          bool
	}{{100, 0, false}, {101, 0, true}, {90, 200, false}, {250, 200, false}, {251, 200, true}} {
		var o outcome
		if word := judge(&o, c.measured, 100, c.known); o.failed != c.failed {
			t.Errorf("%v against a bound of 100: %s, failed: %v", c, word, o.failed)
		}
	}
}
