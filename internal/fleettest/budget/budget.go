// Package budget compares the measurements of make bench with their bounds.
package budget

import (
	"fmt"
	"testing"
)

// drift is how much a measurement may exceed the same one of another run.
const drift = 1.25

// Check prints a measurement beside its bound, and fails the test if it is greater.
func Check(t testing.TB, what string, measured, bound float64, unit string) {
	t.Helper()
	CheckMissed(t, what, measured, bound, 0, unit)
}

// CheckMissed is Check for a bound that the manual reports as missed, with the known measurement. It fails the test
// only if the measurement has become worse.
func CheckMissed(t testing.TB, what string, measured, bound, known float64, unit string) {
	t.Helper()
	fmt.Printf("budget: %-64s %10.2f %-4s of %8.2f %-4s %s\n", what, measured, unit, bound, unit, judge(t, measured, bound, known))
}

func judge(t interface{ Fail() }, measured, bound, known float64) string {
	switch {
	case measured <= bound:
		return "within"
	case measured <= known*drift:
		return fmt.Sprintf("missed, as is known (%.3g)", known)
	}
	t.Fail()
	return "OVER"
}
