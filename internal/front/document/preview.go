package document

import (
	"slices"
	"strings"

	"dominion/delegation"
)

// Preview is the JSON form of an order's preview.
type Preview struct {
	Method  string   `json:"method"`
	Effect  string   `json:"effect"` // read, change or destroy
	Count   int      `json:"count"`  // of machines
	Names   []string `json:"machines"`
	Unknown []string `json:"unknown"` // names that the overlord does not know
	Guarded bool     `json:"guarded"` // --yes-count, or an answer on a terminal, is needed

	Maintenance []Maintenance `json:"maintenance,omitempty"` // These machines were left out.
	Offline     []string      `json:"offline,omitempty"`     // So were these.

	// Verdicts has the machines on which the policy or the roster does not simply allow the order.
	Verdicts []Verdict `json:"verdicts,omitempty"`
	// IsRefused reports whether no machine would get the order, because it is denied on one.
	IsRefused bool `json:"refused,omitempty"`
	// Cloned has the machines that get no order while they, or a sub-overlord on their route, are cloned.
	Cloned []string `json:"cloned,omitempty"`

	// Only for an order routed by the map.
	Conflicts []string `json:"conflicts,omitempty"` // names shared by machines with different keys; not reached
	Silent    []string `json:"silent,omitempty"`    // sub-overlords that did not report their groups' members
	Ways      []Way    `json:"ways,omitempty"`

	// Stages is set for an order with --one-per or --not-after.
	Stages []Stage `json:"stages,omitempty" csv:"optional"`

	// Unreachable has the machines that may match, but whose sub-overlord did not say so.
	Unreachable []string `json:"unreachable,omitempty" csv:"optional"`
}

// Way is the JSON form of one route and the machines that it leads to.
type Way struct {
	Hops  []string `json:"hops"` // overlords on the route; empty if direct
	Names []string `json:"machines"`
}

// WaysOf groups machines by route, direct ones first.
func WaysOf(paths []delegation.Path) []Way {
	byWay := make(map[string]*Way)
	var out []*Way
	for _, p := range paths {
		hops := p[:len(p)-1]
		way := strings.Join(hops, "/")
		d := byWay[way]
		if d == nil {
			d = &Way{Hops: slices.Concat([]string{}, hops)}
			byWay[way] = d
			out = append(out, d)
		}
		d.Names = append(d.Names, p[len(p)-1])
	}
	slices.SortFunc(out, func(a, b *Way) int { return slices.Compare(a.Hops, b.Hops) })
	docs := make([]Way, len(out))
	for i, d := range out {
		docs[i] = *d
	}
	return docs
}
