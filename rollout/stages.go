package rollout

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"dominion/call"
)

// Stage is a set of machines that receive an order at the same time.
type Stage struct {
	Names []string // in rollout order
	Key   string   // with OrderBy: their common rack or group; empty: unknown
}

// Stages assigns machines to stages. keys holds each machine's rack or group, and may be nil without
// OrderBy. names is not changed. The error has the code Invalid.
func (r *Rules) Stages(names []string, keys map[string]string) ([]Stage, error) {
	sorted := slices.Clone(names)
	slices.SortFunc(sorted, func(a, b string) int {
		x, y := keys[a], keys[b]
		if (x == "") != (y == "") { // machines without a key come last
			return cmp.Compare(y, x)
		}
		return cmp.Or(compare(x, y), compare(a, b))
	})
	var borders []int // indexes where the key changes
	for i := 1; i < len(sorted); i++ {
		if keys[sorted[i]] != keys[sorted[i-1]] {
			borders = append(borders, i)
		}
	}
	ends := r.ends(len(sorted), borders)
	if len(ends) > MaxStages {
		return nil, call.Errorf(call.Invalid, "%s would create %d stages for %d machines; the limit is %d stages",
			r, len(ends), len(sorted), MaxStages)
	}
	if err := r.checkWaits(len(ends)); err != nil {
		return nil, err
	}
	out, at := make([]Stage, len(ends)), 0
	for i, end := range ends {
		out[i] = Stage{Names: sorted[at:end], Key: keys[sorted[at]]}
		at = end
	}
	return out, nil
}

// CountCanaryStages returns how many of the stages end at a value of Canary, or before its last one.
func (r *Rules) CountCanaryStages(stages []Stage) (count int) {
	machines := 0
	for _, s := range stages {
		machines += len(s.Names)
	}

	done := 0
	for _, s := range stages {
		if slices.ContainsFunc(r.Canary, func(c Share) bool { return c.Up(machines) > done }) {
			count++
		}
		done += len(s.Names)
	}
	return count
}

// checkWaits refuses stages whose waits alone would outlast the order. It accepts any Pause without HealthyFor, as
// released versions do.
func (r *Rules) checkWaits(stages int) error {
	waits := time.Duration(stages)*(r.HealthyFor+r.Pause) - r.Pause
	if r.HealthyFor == 0 || waits <= Life {
		return nil
	}

	const text = "%d stages would wait for %s in total, but a rollout expires after %gh; use larger stages, or a " +
		"shorter --healthy-for or --pause"
	return call.Errorf(call.Invalid, text, stages, waits, Life.Hours())
}

// ends returns the index at which each stage of n machines ends. No stage crosses a border.
func (r *Rules) ends(n int, borders []int) []int {
	var out []int
	for at := 0; at < n; {
		end := n
		canary := slices.IndexFunc(r.Canary, func(s Share) bool { return s.Up(n) > at })
		switch {
		case canary >= 0:
			end = r.Canary[canary].Up(n)
		case !r.Batch.None():
			end = min(at+r.Batch.Up(n), n)
		}
		for len(borders) > 0 && borders[0] <= at {
			borders = borders[1:]
		}
		if len(borders) > 0 {
			end = min(end, borders[0])
		}
		out = append(out, end)
		at = end
	}
	return out
}

// compare orders names as people do: web2 comes before web10.
func compare(a, b string) int {
	for x, y := a, b; ; {
		i, j := digitsAt(x), digitsAt(y)
		if c := strings.Compare(x[:i], y[:j]); c != 0 || x == "" || y == "" {
			return cmp.Or(c, cmp.Compare(len(x), len(y)), strings.Compare(a, b))
		}
		x, y = x[i:], y[j:]
		i, j = textAt(x), textAt(y)
		one, two := strings.TrimLeft(x[:i], "0"), strings.TrimLeft(y[:j], "0")
		if c := cmp.Or(cmp.Compare(len(one), len(two)), strings.Compare(one, two)); c != 0 {
			return c
		}
		x, y = x[i:], y[j:]
	}
}

func isDigit(c rune) bool { return '0' <= c && c <= '9' }

// digitsAt returns the index of the first digit, or len(s).
func digitsAt(s string) int {
	if i := strings.IndexFunc(s, isDigit); i >= 0 {
		return i
	}
	return len(s)
}

// textAt returns the index of the first non-digit, or len(s).
func textAt(s string) int {
	if i := strings.IndexFunc(s, func(c rune) bool { return !isDigit(c) }); i >= 0 {
		return i
	}
	return len(s)
}
