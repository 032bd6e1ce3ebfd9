package client

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/rollout"
)

// Sample selects a reproducible subset of machines.
//
// Each name is hashed as SHA-256 of "dominion-sample-v1", a space, the decimal seed, a space and the name.
// The names with the smallest digests, compared bytewise, are selected. So the same seed and machines
// yield the same sample for every user and version. Adding or removing a machine affects at most one
// other, and a larger sample contains every smaller one with the same seed.
//
// The zero Sample selects all.
type Sample struct {
	Count      int // of machines; zero: Hundredths decides
	Hundredths int // of a percent of the machines, rounded up: 1000 are 10 %; at most 10000
	Seed       uint64
}

// ParseSample reads "5" or "10%" or "0.25%".
func ParseSample(s string) (Sample, error) {
	share, ok := rollout.ParseShare(s)
	if n, err := strconv.Atoi(s); err == nil && n > 0 { // also with a plus sign
		share, ok = rollout.Share{Count: n}, true
	}
	if !ok || share.None() {
		return Sample{}, call.Errorf(call.Invalid, "sample %q: expected a number of machines, such as 5, or a "+
			"percentage, such as 10%%", s)
	}
	return Sample{Count: share.Count, Hundredths: share.Hundredths}, nil
}

// String returns the form that ParseSample accepts, or "" for all.
func (s Sample) String() string {
	switch {
	case s.Count > 0:
		return strconv.Itoa(s.Count)
	case s.Hundredths > 0:
		return strconv.FormatFloat(float64(s.Hundredths)/100, 'f', -1, 64) + "%"
	}
	return ""
}

func (s Sample) on() bool { return s.Count != 0 || s.Hundredths != 0 }

func (s Sample) check() error {
	if s.Count < 0 || s.Hundredths < 0 || s.Hundredths > 10000 || s.Count > 0 && s.Hundredths > 0 {
		return call.Errorf(call.Invalid, "a sample must be either a number of machines or a percentage up to 100, "+
			"but has Count %d and Hundredths %d", s.Count, s.Hundredths)
	}
	return nil
}

// Of returns the sample of names, sorted. It does not modify names.
func (s Sample) Of(names []string) []string {
	n := len(names)
	switch {
	case s.Count > 0:
		n = min(n, s.Count)
	case s.Hundredths > 0:
		n = (n*s.Hundredths + 9999) / 10000
	}
	type drawn struct {
		name string
		sum  [sha256.Size]byte
	}
	all := make([]drawn, len(names))
	for i, name := range names {
		all[i] = drawn{name, sha256.Sum256(fmt.Appendf(nil, "dominion-sample-v1 %d %s", s.Seed, name))}
	}
	slices.SortFunc(all, func(a, b drawn) int {
		if d := bytes.Compare(a.sum[:], b.sum[:]); d != 0 {
			return d
		}
		return strings.Compare(a.name, b.name)
	})
	out := make([]string, n)
	for i := range out {
		out[i] = all[i].name
	}
	slices.Sort(out)
	return out
}
