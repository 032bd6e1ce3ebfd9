package job

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/target"
)

// Leads reports whether any route to machine begins with hop, which may thus have been sent its order.
func (rt *Routes) Leads(machine, hop string) bool {
	i, ok := rt.run.Plan.index(machine)
	if !ok || rt.ways == nil {
		return false
	}
	is := func(h int16) bool { return h >= 0 && rt.ways.hops[h].name == hop }
	return is(rt.ways.best[i]) || slices.ContainsFunc(rt.ways.more[int32(i)], func(w way) bool { return is(w.hop) })
}

// HasHop reports whether any route of the order begins with the named sub-overlord.
func (rt *Routes) HasHop(name string) bool {
	return rt.ways != nil && slices.ContainsFunc(rt.ways.hops, func(h hop) bool { return h.name == name })
}

// AwaitsHop reports whether a machine without a result is reached through the named sub-overlord.
func (rt *Routes) AwaitsHop(name string) bool {
	if !rt.HasHop(name) {
		return false
	}
	for i := range rt.via {
		if rt.hopOf(i) == name && rt.run.callState(i) < call.Finished {
			return true
		}
	}
	return false
}

// NoteForeign records that a sub-overlord answered for a machine that was not delegated to it.
func (rt *Routes) NoteForeign(hop, machine string) {
	if name, err := call.ParseName(machine); err == nil {
		rt.note(hop, []string{name})
	}
}

// maxNoted bounds the foreign machines that are recorded per sub-overlord.
const maxNoted = 20

// note records, for the job's reason, that hop answered for machines that were not delegated to it.
func (rt *Routes) note(hop string, names []string) {
	r := rt.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if rt.foreign == nil {
		rt.foreign = make(map[string][]string)
	}
	if rt.foreign[hop] == nil {
		r.log.Warn("dropped a sub-overlord's results for machines that were not in its order", "job",
			r.Plan.ID.String(), "hop", hop, "machines", strings.Join(names[:min(len(names), 3)], ","))
	}
	for _, n := range names {
		if known := rt.foreign[hop]; len(known) < maxNoted && !slices.Contains(known, n) {
			rt.foreign[hop] = append(known, n)
		}
	}
}

// maxTold bounds the sub-overlords that a job's reason lists.
const maxTold = 8

// appendForeignLocked appends a sentence about each sub-overlord that answered for foreign machines.
func (rt *Routes) appendForeignLocked(parts []string) []string {
	for i, hop := range slices.Sorted(maps.Keys(rt.foreign)) {
		if len(parts) >= maxTold {
			parts = append(parts, fmt.Sprintf("%d more sub-overlords did the same", len(rt.foreign)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("overlord/%s returned results for machines that were not in its order; "+
			"they were dropped: %s", hop, target.Fold(rt.foreign[hop])))
	}
	return parts
}
