package budget

import (
	"cmp"
	"os"
	"slices"
	"time"
)

// TrialVariable names the environment variable that makes every benchmark tiny. Such a trial only shows that they work.
const TrialVariable = "DOMINION_BENCH_TRIAL"

// Size returns full, or tiny in a trial.
func Size[T any](full, tiny T) T {
	if os.Getenv(TrialVariable) != "" {
		return tiny
	}
	return full
}

// Rounds returns n, or 1 in a trial.
func Rounds(n int) int { return Size(n, 1) }

// Median returns the middle value, or the greater of two. There must be at least one.
func Median[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// Timed returns the time that work takes.
func Timed(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began)
}

// Repeat returns the median of [Rounds] measurements.
func Repeat(rounds int, measure func() time.Duration) time.Duration {
	return Alternate(rounds, 1, func(int) time.Duration { return measure() })[0]
}

// Alternate returns the median of [Rounds] measurements for each way of doing some work. The ways count from 0. They
// take turns, because the speed of a shared machine drifts.
func Alternate(rounds, ways int, measure func(way int) time.Duration) []time.Duration {
	took := make([][]time.Duration, ways)
	for range Rounds(rounds) {
		for way := range ways {
			took[way] = append(took[way], measure(way))
		}
	}

	medians := make([]time.Duration, ways)
	for way := range ways {
		medians[way] = Median(took[way])
	}
	return medians
}
