package former

import (
	"cmp"
	"context"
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
	// unending is the end of a skip that lasts until further notice, in Unix milliseconds.
	unending = 1 << 52
)

// usedTable has the used slots by schedule and machine.
type usedTable map[string]map[string]schedules.Marks

func (t usedTable) set(name, machine string, m schedules.Marks) {
	if t[name] == nil {
		t[name] = make(map[string]schedules.Marks)
	}
	t[name][machine] = m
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

// findUsedLocked returns which slots of a schedule a machine must not start. It has only skips that are over.
func (k *Keeper) findUsedLocked(name, machine string) schedules.Marks {
	m := k.reported[name][machine]
	for _, former := range k.formerNames[machine] {
		if old := k.reported[name][former.Old]; old.Slot <= former.At.UnixMilli() { // Later ones are a successor's.
			m = m.Merge(old)
		}
	}

	m = m.Merge(k.usedAbove[name][machine])
	if m.Slot > time.Now().Add(call.Tolerance).UnixMilli() { // A clock that was ahead must not block the slots.
		m = schedules.Marks{}
	}
	if skip := k.skips[name][machine]; skip.Skipped <= time.Now().UnixMilli() {
		m = m.Merge(skip)
	}
	return m
}

// listUsedLocked returns Offer.Used for some machines.
func (k *Keeper) listUsedLocked(machines []string) []schedules.Used {
	table := make(usedTable)
	add := func(name string, machines []string) {
		for _, machine := range machines {
			if m := k.findUsedLocked(name, machine); m != (schedules.Marks{}) {
				table.set(name, machine, m)
			}
		}
	}
	add(schedules.AnyName, machines)
	for _, e := range k.entries {
		add(e.Name, slices.Concat(intersect(machines, e.allowed), intersect(machines, e.pausedOn)))
	}

	size := 0
	return slices.DeleteFunc(table.fold(), func(u schedules.Used) bool {
		size += usedSize + len(u.Machines)
		return size > maxUsedSize
	})
}

// indexRenamesLocked lets the reported slots follow a machine to its new name.
func (k *Keeper) indexRenamesLocked() {
	k.formerNames = make(map[string][]schedules.Rename)
	for _, r := range k.listRenamesLocked() {
		k.formerNames[r.New] = append(slices.Clone(k.formerNames[r.Old]), r)
	}
}

// isSkippedLocked reports whether a slot was due during a skip of the given name, or before it.
func (k *Keeper) isSkippedLocked(name string, e *entry, machine string, slot time.Time) bool {
	if name == schedules.AnyName { // A machine that gets a schedule back begins with the next slot, whatever its delay.
		slot = slot.Add(e.DelayOf(machine))
	}
	return slot.UnixMilli() < k.findUsedLocked(name, machine).Skipped
}

// setSkipLocked notes until when a machine skips a schedule. A machine that is offline meanwhile hears only that.
func (k *Keeper) setSkipLocked(name, machine string, until int64) {
	if k.skips[name][machine].Skipped != until {
		k.skips.set(name, machine, schedules.Marks{Skipped: until})
		k.treeDirty = true
	}
}

// trackWithdrawalsLocked begins a skip for the machines that have lost a schedule, by its name, and finishes it for
// those that have it again.
func (k *Keeper) trackWithdrawalsLocked(lost map[string][]string) {
	now := time.Now().UnixMilli()
	for _, e := range k.entries {
		if e.allowed == nil {
			continue
		}

		lost[e.Name] = nameset.Subtract(lost[e.Name], e.allowed)
		for machine, m := range k.skips[e.Name] {
			if m.Skipped > now && nameset.Contains(e.allowed, machine) {
				k.setSkipLocked(e.Name, machine, now)
			}
		}
	}

	for name, machines := range lost {
		for _, machine := range machines {
			if k.via[machine] != "" {
				k.setSkipLocked(name, machine, unending)
			}
		}
	}
}

// trackMaintenanceLocked keeps the end of each machine's last maintenance, here or at the parent.
func (k *Keeper) trackMaintenanceLocked() {
	ends, periods := make(map[string]int64), k.Storage.Maintenance()
	extend := func(folded string, until int64) {
		for _, machine := range unfold(folded) {
			ends[machine] = max(ends[machine], until)
		}
	}
	for _, m := range periods.Describe(periods.Machines()) {
		extend(m.Machines, m.UntilMs)
	}
	for _, r := range k.tree.Offer.Rests {
		extend(r.Machines, r.Until.UnixMilli())
	}

	now := time.Now().UnixMilli()
	for machine, m := range k.skips[schedules.AnyName] {
		ends[machine] = max(ends[machine], min(m.Skipped, now))
	}
	for machine, until := range ends {
		k.setSkipLocked(schedules.AnyName, machine, until)
	}
}

// loadPastMaintenanceLocked adds the periods that have passed while no overlord ran.
func (k *Keeper) loadPastMaintenanceLocked(ctx context.Context) error {
	table, err := k.Storage.DB.AllMaintenance(ctx)
	for machine, periods := range table {
		for _, p := range periods {
			if p.Until.Before(time.Now()) && p.Until.UnixMilli() > k.skips[schedules.AnyName][machine].Skipped {
				k.setSkipLocked(schedules.AnyName, machine, p.Until.UnixMilli())
			}
		}
	}
	return err
}

// pruneUsedLocked forgets, once a day, what is older than any slot that a machine makes up for.
func (k *Keeper) pruneUsedLocked(ctx context.Context) error {
	now, sure := k.TrustedTime()
	if !sure || now.Sub(k.pruned).Abs() < day {
		return nil
	}
	k.pruned = now

	oldest := now.Add(-keptFor).UnixMilli()
	for name, machines := range k.skips {
		isGone := name != schedules.AnyName && k.findLocked(name) == nil
		maps.DeleteFunc(machines, func(machine string, m schedules.Marks) bool {
			return isGone || m.Skipped < oldest || m.Skipped == unending && k.via[machine] == ""
		})
	}
	return k.pruneHistoriesLocked(ctx, oldest)
}
