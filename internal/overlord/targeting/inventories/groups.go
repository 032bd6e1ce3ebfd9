package inventories

import (
	"iter"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/target"
)

// holding says which machines have an item: the members of some groups, without removed, and with added. A group is
// the machines that share a base. Machines are ascending positions.
type holding struct {
	itemKey
	groups         []uint32
	removed, added []int32
}

// holdingTable finds the holders of all items. It reads each base once, and of a machine only its patch.
type holdingTable struct {
	hasVersions bool
	groupOf     map[string]uint32 // The key is the digest of the base.
	members     [][]int32
	inBase      []map[string][]*holding // inBase has the holdings of each group's base, by name.
	items       map[itemKey]*holding
	all         []*holding // all has the values of items. Reading them in this order spares the processor's cache.
}

func (t *holdingTable) addMachine(position int32, s *State) {
	group, isKnown := t.groupOf[s.row.Base]
	if !isKnown {
		group = uint32(len(t.members))
		t.groupOf[s.row.Base] = group
		t.members = append(t.members, nil)
		t.inBase = append(t.inBase, make(map[string][]*holding))
		for name, value := range s.base.All() {
			for h := range t.findHoldings(name, value) {
				h.groups = appendOnce(h.groups, group)
				t.inBase[group][name] = append(t.inBase[group][name], h)
			}
		}
	}
	t.members[group] = append(t.members[group], position)

	for name, value := range s.patch.All() {
		for _, h := range t.inBase[group][name] {
			h.removed = appendOnce(h.removed, position)
		}
		for h := range t.findHoldings(name, value) {
			h.added = appendOnce(h.added, position)
		}
	}
}

// appendOnce keeps an ascending list free of repeats, as a value can name a version twice.
func appendOnce[T comparable](list []T, next T) []T {
	if len(list) > 0 && list[len(list)-1] == next {
		return list
	}
	return append(list, next)
}

// findHoldings yields the holding of a value, or of each version in it. An empty value has none.
func (t *holdingTable) findHoldings(name, value string) iter.Seq[*holding] {
	return func(yield func(*holding) bool) {
		find := func(value string) *holding {
			key := itemKey{name: name, value: value}
			h := t.items[key]
			if h == nil {
				h = &holding{itemKey: key}
				t.all = append(t.all, h)
				t.items[key] = h
			}
			return h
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

func (t *holdingTable) countMachines(h *holding) int {
	count := len(h.added) - len(h.removed)
	for _, group := range h.groups {
		count += len(t.members[group])
	}
	return count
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

	t := holdingTable{hasVersions: hasVersions, groupOf: make(map[string]uint32), items: make(map[itemKey]*holding)}
	for i, name := range names {
		t.addMachine(int32(i), states[name])
		if len(t.items) > 2*maxItems { // The patches may have replaced some of them on all machines.
			return ErrTooLarge
		}
	}

	roster := target.NewRoster(names)
	fold := func(at []int32) string {
		switch len(at) {
		case 0:
			return ""
		case 1:
			return names[at[0]]
		}
		return roster.Fold(at)
	}
	part := new(apipb.InventoryResponse)
	for _, members := range t.members {
		part.Groups = append(part.Groups, fold(members))
	}
	for _, h := range t.all {
		if count := t.countMachines(h); count > 0 {
			a.size.mentions += count
			part.Items = append(part.Items, &apipb.InventoryItem{
				Name: h.name, Value: h.value, Groups: h.groups, Except: fold(h.removed), Machines: fold(h.added),
			})
		}
	}

	a.size.machines += len(names)
	a.size.addItems(part)
	if a.size.isTooLarge() {
		return ErrTooLarge
	}
	a.takeItems(part)
	return nil
}
