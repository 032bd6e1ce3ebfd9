package job

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/target"
)

// Leads reports whether a way to a machine begins with that sub-overlord, which then
// may have been sent the order for it.
func (rt *Routes) Leads(machine, hop string) bool {
	i, ok := rt.run.Plan.index(machine)
	if !ok || rt.ways == nil {
		return false
	}
	is := func(h int16) bool { return h >= 0 && rt.ways.hops[h].name == hop }
	return is(rt.ways.best[i]) || slices.ContainsFunc(rt.ways.more[int32(i)], func(w way) bool { return is(w.hop) })
}

// Hop reports whether the order goes, or may come to go, through that sub-overlord.
func (rt *Routes) Hop(name string) bool {
	return rt.ways != nil && slices.ContainsFunc(rt.ways.hops, func(h hop) bool { return h.name == name })
}

// Foreign notes that a sub-overlord spoke for a machine that it was not sent.
func (rt *Routes) Foreign(hop, machine string) {
	if name, err := call.ParseName(machine); err == nil {
		rt.note(hop, []string{name})
	}
}

// maxNoted bounds the names of foreign machines that are told of one sub-overlord.
const maxNoted = 20

// note keeps, for people, that a sub-overlord answered for machines that it was not sent.
func (rt *Routes) note(hop string, names []string) {
	r := rt.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if rt.foreign == nil {
		rt.foreign = make(map[string][]string)
	}
	if rt.foreign[hop] == nil {
		r.log.Warn("a sub-overlord answers for machines that it was not sent; dropped", "job", r.Plan.ID.String(), "hop", hop, "machines", strings.Join(names[:min(len(names), 3)], ","))
	}
	for _, n := range names {
		if known := rt.foreign[hop]; len(known) < maxNoted && !slices.Contains(known, n) {
			rt.foreign[hop] = append(known, n)
		}
	}
}

// maxTold bounds the sub-overlords that are told of one by one.
const maxTold = 8

// appendForeignLocked appends a sentence about each sub-overlord that answered for foreign machines.
func (rt *Routes) appendForeignLocked(parts []string) []string {
	for _, hop := range slices.Sorted(maps.Keys(rt.foreign)) {
		if len(parts) >= maxTold {
			parts = append(parts, fmt.Sprintf("and so did %d more", len(rt.foreign)-maxTold))
			break
		}
		parts = append(parts, fmt.Sprintf("overlord/%s answered for machines that it was not sent, which was dropped: %s", hop, target.Fold(rt.foreign[hop])))
	}
	return parts
}
