// Package holders finds the machines that have an item of an inventory's response.
//
// Most machines share most of their items with others. So a response names each such group once, and an item only its
// groups and the exceptions.
package holders

import (
	"errors"
	"math/bits"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/target"
)

// ErrMalformed is the error of groups that cannot be read, or that are too large together.
var ErrMalformed = errors.New("the groups of the inventory are malformed")

// Groups are those of one response. They are safe for concurrent use.
type Groups struct {
	names   []string // names has the machines of all groups, sorted.
	roster  *target.Roster
	members [][]int32 // members has positions in names.
}

// NewGroups reads InventoryResponse.Groups.
func NewGroups(folded []string) (*Groups, error) {
	g := new(Groups)
	for _, group := range folded {
		names, err := target.Unfold(group)
		g.names = append(g.names, names...)
		if err != nil || len(g.names) > call.MaxMachines {
			return nil, ErrMalformed
		}
	}
	slices.Sort(g.names)
	g.names = slices.Compact(g.names)

	g.roster = target.NewRoster(g.names)
	for _, group := range folded {
		at, _ := g.findNames(group)
		g.members = append(g.members, at)
	}
	return g, nil
}

func (g *Groups) findNames(folded string) (at []int32, others []string) {
	if folded != "" {
		at, others, _ = g.roster.Find(folded) // Whoever has received the response has checked its names.
	}
	return at, others
}

// findHolders returns the ascending positions of an item's machines, and its machines that no group has.
func (g *Groups) findHolders(item *apipb.InventoryItem) (at []int32, others []string) {
	at, others = g.findNames(item.Machines)
	if len(item.Groups) == 0 {
		return at, others
	}

	set, most := make([]uint64, len(g.names)/64+1), len(at)
	for _, group := range item.Groups {
		if int64(group) >= int64(len(g.members)) {
			continue
		}
		for _, i := range g.members[group] {
			set[i/64] |= 1 << (i % 64)
		}
		most += len(g.members[group])
	}
	except, _ := g.findNames(item.Except)
	for _, i := range except {
		set[i/64] &^= 1 << (i % 64)
	}
	for _, i := range at {
		set[i/64] |= 1 << (i % 64)
	}

	at = make([]int32, 0, min(most, len(g.names)))
	for i, word := range set {
		for ; word != 0; word &= word - 1 {
			at = append(at, int32(i*64+bits.TrailingZeros64(word)))
		}
	}
	return at, others
}

// List returns the machines of an item, sorted.
func (g *Groups) List(item *apipb.InventoryItem) []string {
	return g.listNames(g.findHolders(item))
}

func (g *Groups) listNames(at []int32, others []string) []string {
	names := slices.Grow(others, len(at))
	for _, i := range at {
		names = append(names, g.names[i])
	}
	if len(others) > 0 {
		slices.Sort(names)
	}
	return names
}

// Fold returns the machines of an item as target.Fold does, and their number.
func (g *Groups) Fold(item *apipb.InventoryItem) (folded string, count int) {
	at, others := g.findHolders(item)
	if len(others) > 0 {
		return target.Fold(g.listNames(at, others)), len(at) + len(others)
	}
	return g.roster.Fold(at), len(at)
}
