package rollout

import (
	"cmp"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Stage is a set of machines that receive an order at the same time.
type Stage struct {
	Names []string // in rollout order
	Key   string   // with OrderBy: their common rack or group; empty: unknown
}

// Stages assigns machines to stages. keys holds each machine's rack or group, and may be nil without
// OrderBy. names is not changed. The error has the code Invalid. With OnePer, use StagesApart.
func (r *Rules) Stages(names []string, keys map[string]string) ([]Stage, error) {
	return r.StagesApart(names, keys, nil)
}

// StagesApart is Stages with each machine's values for OnePer. A machine in several groups has several.
func (r *Rules) StagesApart(names []string, keys map[string]string, values map[string][]string) ([]Stage, error) {
	if err := r.checkValues(names, values); err != nil {
		return nil, err
	}

	compareKeys := func(a, b string) int {
		x, y := keys[a], keys[b]
		if (x == "") != (y == "") { // machines without a key come last
			return cmp.Compare(y, x)
		}
		return nameset.CompareNaturally(x, y)
	}
	sorted := slices.Clone(names)
	slices.SortFunc(sorted, func(a, b string) int { return cmp.Or(compareKeys(a, b), nameset.CompareNaturally(a, b)) })
	if r.OnePer != "" {
		ranks := rankPartners(sorted, keys, values)
		slices.SortStableFunc(sorted, func(a, b string) int { return cmp.Or(compareKeys(a, b), ranks[a]-ranks[b]) })
	}

	ends := r.ends(len(sorted), func(at, end int) int { return at + countFitting(sorted[at:end], keys, values) })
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

// checkValues refuses machines whose partners are not known.
func (r *Rules) checkValues(names []string, values map[string][]string) error {
	if r.OnePer == "" {
		return nil
	}
	lacking := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(values[name]) > 0 })
	if len(lacking) == 0 {
		return nil
	}
	return call.Errorf(call.Invalid, "--one-per %s: no value for %.300s; give each machine one, or exclude those "+
		"machines with -x", r.OnePer, target.Fold(lacking))
}

// rankPartners numbers the partners within each rack or group, from 0. Partners never have the same rank.
func rankPartners(sorted []string, keys map[string]string, values map[string][]string) map[string]int {
	type set struct{ key, value string }
	next := make(map[set]int)
	ranks := make(map[string]int, len(sorted))
	for _, name := range sorted {
		for _, value := range values[name] {
			ranks[name] = max(ranks[name], next[set{key: keys[name], value: value}])
		}
		for _, value := range values[name] {
			next[set{key: keys[name], value: value}] = ranks[name] + 1
		}
	}
	return ranks
}

// countFitting returns how many of the first machines can share a stage: they have one key, and are no partners.
func countFitting(names []string, keys map[string]string, values map[string][]string) int {
	taken := make(map[string]bool)
	for i, name := range names {
		hasPartner := slices.ContainsFunc(values[name], func(value string) bool { return taken[value] })
		if hasPartner || keys[name] != keys[names[0]] {
			return i
		}
		for _, value := range values[name] {
			taken[value] = true
		}
	}
	return len(names)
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

// ListCanaryEnds returns the numbers of the stages, from 1, after which a rollout goes on only if a machine has succeeded
// since the last such stage. These are the first stage, and each that ends at a value of Canary.
func (r *Rules) ListCanaryEnds(stages []Stage) (ends []int) {
	machines := 0
	for _, s := range stages {
		machines += len(s.Names)
	}

	done := 0
	for k, s := range stages {
		done += len(s.Names)
		isFirst := k == 0 && len(r.Canary) > 0
		if isFirst || slices.ContainsFunc(r.Canary, func(c Share) bool { return c.Up(machines) == done }) {
			ends = append(ends, k+1)
		}
	}
	return ends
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

// ends returns the index at which each stage of n machines ends. shorten may let a stage end earlier.
func (r *Rules) ends(n int, shorten func(at, end int) int) []int {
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
		end = shorten(at, end)
		out = append(out, end)
		at = end
	}
	return out
}
