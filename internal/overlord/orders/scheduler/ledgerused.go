package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

const (
	// maxUsedSize limits the bytes of Offer.Used. Only a sub-overlord can need more, and it has records of its own.
	maxUsedSize = 192 << 10
	usedSize    = 150 // usedSize bounds the bytes of a Used beside its machines.
)

// usedTable has the used slots by schedule and machine.
type usedTable map[string]map[string]schedules.Marks

func (t usedTable) set(name, machine string, m schedules.Marks) {
	if t[name] == nil {
		t[name] = make(map[string]schedules.Marks)
	}
	t[name][machine] = m
}

func (t usedTable) clone() usedTable {
	next := make(usedTable)
	for name, machines := range t {
		next[name] = maps.Clone(machines)
	}
	return next
}

func unfoldUsed(list []schedules.Used) usedTable {
	t := make(usedTable)
	for _, u := range list {
		for _, machine := range unfold(u.Machines) {
			t.set(u.Name, machine, t[u.Name][machine].Merge(u.Marks))
		}
	}
	return t
}

// fold groups the machines with equal marks. The maintenances come first.
func (t usedTable) fold() (list []schedules.Used) {
	for name, machines := range t {
		groups := make(map[schedules.Marks][]string)
		for machine, m := range machines {
			groups[m] = append(groups[m], machine)
		}
		for m, names := range groups {
			list = append(list, schedules.Used{Name: name, Machines: fold(names), Marks: m})
		}
	}

	slices.SortFunc(list, func(a, b schedules.Used) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Machines, b.Machines))
	})
	return list
}

// findUsed returns which slots of a schedule a machine must not start. It has only skips that are over.
func (l *ledger) findUsed(p *plan, name, machine string) schedules.Marks {
	m := l.findReported(name, machine)
	for _, former := range p.formerNames[machine] {
		if old := l.findReported(name, former.Old); old.Slot <= former.At.UnixMilli() { // Later ones are a successor's.
			m = m.Merge(old)
		}
	}

	m = m.Merge(p.usedAbove[name][machine])
	if m.Slot > time.Now().Add(call.Tolerance).UnixMilli() { // A clock that was ahead must not block the slots.
		m = schedules.Marks{}
	}
	if skip := p.skips[name][machine]; skip.Skipped <= time.Now().UnixMilli() {
		m = m.Merge(skip)
	}
	return m
}

// listUsed returns Offer.Used for some machines.
func (l *ledger) listUsed(p *plan, machines []string) []schedules.Used {
	table := make(usedTable)
	add := func(name string, machines []string) {
		for _, machine := range machines {
			if m := l.findUsed(p, name, machine); m != (schedules.Marks{}) {
				table.set(name, machine, m)
			}
		}
	}
	add(schedules.AnyName, machines)
	for _, e := range p.entries {
		add(e.Name, slices.Concat(nameset.Intersect(machines, e.allowed), nameset.Intersect(machines, e.pausedOn)))
	}

	size := 0
	return slices.DeleteFunc(table.fold(), func(u schedules.Used) bool {
		size += usedSize + len(u.Machines)
		return size > maxUsedSize
	})
}

// isSkipped reports whether a slot was due during a skip of the given name, or before it.
func (l *ledger) isSkipped(p *plan, name string, e *entry, machine string, slot time.Time) bool {
	if name == schedules.AnyName { // A machine that gets a schedule back begins with the next slot, whatever its delay.
		slot = slot.Add(e.DelayOf(machine))
	}
	return slot.UnixMilli() < l.findUsed(p, name, machine).Skipped
}
