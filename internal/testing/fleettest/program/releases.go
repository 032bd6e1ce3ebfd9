package program

import (
	"path/filepath"
	"slices"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

// These are the commits of the releases, for tests of what one of them has or lacks.
const (
	Release010 = "ae6d57e"
	Release020 = "428b84a"
	Release030 = "77fadbc"
	Release040 = "8543cf8"
	Release050 = "d4904436"
)

// AllReleases returns the commits that count as released, the oldest first.
func AllReleases(testing.TB) []string {
	return []string{Release010, Release020, Release030, Release040, Release050}
}

// Releases returns the releases that a test may use, the oldest first. Each one takes minutes to build, so only the
// night has them all. Other runs have the oldest and the newest.
func Releases(t testing.TB) []string {
	t.Helper()
	all := AllReleases(t)
	return night.Or([]string{all[0], all[len(all)-1]}, all)
}

// IsBefore reports whether a release is older than another one.
func IsBefore(t testing.TB, commit, other string) bool {
	t.Helper()
	all := AllReleases(t)
	if !slices.Contains(all, commit) || !slices.Contains(all, other) {
		t.Fatalf("%s or %s is not among the releases %q", commit, other, all)
	}
	return slices.Index(all, commit) < slices.Index(all, other)
}

// ReleasesSince returns those of the [Releases] that are not older than first. The newest is always among them.
func ReleasesSince(t testing.TB, first string) []string {
	t.Helper()
	return slices.DeleteFunc(Releases(t), func(commit string) bool { return IsBefore(t, commit, first) })
}

// EachRelease runs a parallel subtest for each of the [Releases].
func EachRelease(t *testing.T, test func(t *testing.T, commit string)) {
	t.Helper()
	runSubtests(t, Releases(t), test)
}

// EachReleaseBefore runs a parallel subtest for each of the [Releases] that is older than limit.
func EachReleaseBefore(t *testing.T, limit string, test func(t *testing.T, commit string)) {
	t.Helper()
	older := slices.DeleteFunc(Releases(t), func(commit string) bool { return !IsBefore(t, commit, limit) })
	runSubtests(t, older, test)
}

func runSubtests(t *testing.T, commits []string, test func(t *testing.T, commit string)) {
	t.Helper()
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, commit)
		})
	}
}

// Release returns the path of the program of one of the [Releases]. Any other commit fails the test, since a skip
// would silently take the rest of that test out of CI. In a checkout without the commit it skips the test.
func Release(t testing.TB, commit string) string {
	t.Helper()
	if usable := Releases(t); !slices.Contains(usable, commit) {
		t.Fatalf("this run has the releases %q, not %s; begin the test with night.Only(t), "+
			"or use program.OldestByDay or program.NewestByDay", usable, commit)
	}
	return findRelease(t, commit)
}

// Released returns the path of the first release's program, which lacks most of today's methods.
func Released(t testing.TB) string {
	t.Helper()
	return Release(t, Releases(t)[0])
}

// OldestByDay returns the path of a release's program at night, and otherwise that of the oldest release.
// It suits a test of a program that lacks a feature.
func OldestByDay(t testing.TB, atNight string) string {
	t.Helper()
	return Release(t, night.Or(Releases(t)[0], atNight))
}

// NewestByDay returns the path of a release's program at night, and otherwise that of the newest release.
// It suits a test of a program that has a feature.
func NewestByDay(t testing.TB, atNight string) string {
	t.Helper()
	releases := Releases(t)
	return Release(t, night.Or(releases[len(releases)-1], atNight))
}

// Baseline returns the path of any release's program. It is only for benchmarks, whose targets build all releases.
func Baseline(t testing.TB, commit string) string {
	t.Helper()
	return findRelease(t, commit)
}

// ReleaseSource returns the folder from which [Release] was built.
func ReleaseSource(t testing.TB, commit string) string {
	t.Helper()
	Release(t, commit)
	return filepath.Join(Source(t), ".test", "released-"+commit)
}
