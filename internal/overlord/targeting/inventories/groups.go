package inventories

import (
	"iter"
	"math/bits"
	"slices"
	"strings"

	"dominion/internal/machine/inventory"
	"dominion/target"
)

// A nameList folds subsets of some sorted machines. A subset is a list of ascending positions.
type nameList struct {
	names  []string
	roster *target.Roster
}

func newNameList(names []string) nameList {
	return nameList{names: names, roster: target.NewRoster(names)}
}

func (l nameList) fold(at []int32) string {
	const smallShare = 16 // The roster visits each family of names, which a small subset does not repay.
	if len(at)*smallShare >= len(l.names) {
		return l.roster.Fold(at)
	}
	names := make([]string, len(at))
	for i, position := range at {
		names[i] = l.names[position]
	}
	return target.Fold(names)
}

// join returns the union of some results of fold.
func (l nameList) join(lists []string) string {
	if len(lists) == 1 {
		return lists[0]
	}
	var union []int32
	for _, folded := range lists {
		at, _, _ := l.roster.Find(folded) // Find reads all that fold writes.
		union = append(union, at...)
	}
	slices.Sort(union)
	return l.fold(slices.Compact(union))
}

// A group is the machines that share a base.
type group struct {
	base    inventory.Items
	members []int32
}

// holders are the machines that have an item: the members of some groups, without removed, and with added.
type holders struct {
	groups         []*group
	removed, added []int32
}

// appendPositions appends the machines in ascending order. set has a bit for each machine, and is left empty.
func (h *holders) appendPositions(at []int32, set []uint64) []int32 {
	for _, g := range h.groups {
		for _, i := range g.members {
			set[i>>6] |= 1 << (i & 63)
		}
	}
	for _, i := range h.removed {
		set[i>>6] &^= 1 << (i & 63)
	}
	for _, i := range h.added {
		set[i>>6] |= 1 << (i & 63)
	}

	for i, word := range set {
		for ; word != 0; word &= word - 1 {
			at = append(at, int32(i<<6+bits.TrailingZeros64(word)))
		}
	}
	clear(set)
	return at
}

// holderTable finds the holders of all items. It reads each base once, and of a machine only its patch.
type holderTable struct {
	hasVersions bool
	groups      map[string]*group // The key is the digest of the base.
	items       map[itemKey]*holders
}

func (t *holderTable) addMachine(position int32, s *State) {
	g := t.groups[s.row.Base]
	if g == nil {
		g = &group{base: s.base}
		t.groups[s.row.Base] = g
		for name, value := range g.base.All() {
			for h := range t.findHolders(name, value) {
				h.groups = append(h.groups, g)
			}
		}
	}
	g.members = append(g.members, position)

	for name, value := range s.patch.All() {
		inBase, _ := g.base.Find(name)
		for h := range t.findHolders(name, inBase) {
			h.removed = append(h.removed, position)
		}
		for h := range t.findHolders(name, value) {
			h.added = append(h.added, position)
		}
	}
}

// findHolders yields the holders of a value, or of each version in it. An empty value has none.
func (t *holderTable) findHolders(name, value string) iter.Seq[*holders] {
	return func(yield func(*holders) bool) {
		find := func(value string) *holders {
			key := itemKey{name: name, value: value}
			if t.items[key] == nil {
				t.items[key] = new(holders)
			}
			return t.items[key]
		}
		if value != "" && !t.hasVersions {
			yield(find(value))
			return
		}
		for version := range strings.FieldsSeq(value) {
			if !yield(find(version)) {
				return
			}
		}
	}
}

// addStates adds the items of the known machines among the results of readPatches.
func (a *Answer) addStates(states map[string]*State, hasVersions bool) error {
	var names []string
	for name, s := range states {
		if s.Unknown == "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	a.machines = append(a.machines, names...)

	t := holderTable{hasVersions: hasVersions, groups: make(map[string]*group), items: make(map[itemKey]*holders)}
	for i, name := range names {
		t.addMachine(int32(i), states[name])
		if len(t.items) > 2*maxItems { // The patches may have replaced some of them on all machines.
			return ErrTooLarge
		}
	}

	list := newNameList(names)
	set := make([]uint64, len(names)>>6+1)
	var at []int32
	for key, h := range t.items {
		at = h.appendPositions(at[:0], set)
		if len(at) > 0 {
			a.addItem(key, list.fold(at), len(at))
		}
		if a.isTooLarge() {
			return ErrTooLarge
		}
	}
	return nil
}
