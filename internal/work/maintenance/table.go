package maintenance

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// maxPeriods limits the periods of one machine.
const maxPeriods = 64

// Table has the periods of each machine that has any. A machine is in maintenance while one of them is in force. All
// times are in UTC, so that periods can be compared. No method changes a Table.
type Table map[string][]Period

// Shared is a period with its sorted machines.
type Shared struct {
	Period
	Machines []string
}

// TableOf gives each machine the same period.
func TableOf(machines []string, p Period) Table {
	t := make(Table, len(machines))
	for _, name := range machines {
		t[name] = []Period{p}
	}
	return t
}

// ListMachines returns the sorted names.
func (t Table) ListMachines() []string { return slices.Sorted(maps.Keys(t)) }

// ListPeriods returns each period once, in the order of the machines.
func (t Table) ListPeriods() (list []Shared) {
	index := make(map[Period]int)
	for _, name := range t.ListMachines() {
		for _, p := range t[name] {
			at, isKnown := index[p]
			if !isKnown {
				at = len(list)
				index[p] = at
				list = append(list, Shared{Period: p})
			}
			list[at].Machines = append(list[at].Machines, name)
		}
	}
	return list
}

// Select returns the periods that keep picks.
func (t Table) Select(keep func(machine string, p Period) bool) Table {
	out := make(Table)
	for name, periods := range t {
		for _, p := range periods {
			if keep(name, p) {
				out[name] = append(out[name], p)
			}
		}
	}
	return out
}

// SelectMachines returns the periods of some machines.
func (t Table) SelectMachines(machines []string) Table {
	out := make(Table)
	for _, name := range machines {
		if periods := t[name]; periods != nil {
			out[name] = periods
		}
	}
	return out
}

// Without returns the periods that other lacks.
func (t Table) Without(other Table) Table {
	return t.Select(func(name string, p Period) bool { return !slices.Contains(other[name], p) })
}

// With returns the periods of both tables.
func (t Table) With(other Table) Table {
	out := t.Without(other)
	for name, periods := range other {
		out[name] = append(out[name], periods...)
	}
	return out
}

// FindLongest returns the period of a machine that is in force at a time and ends last. The zero time stands for
// all periods that have begun.
func (t Table) FindLongest(machine string, at time.Time) (longest Period, found bool) {
	for _, p := range t[machine] {
		if p.Covers(at) && p.Until.After(longest.Until) {
			longest, found = p, true
		}
	}
	return longest, found
}

func (t Table) countMachines() map[Period]int {
	counts := make(map[Period]int)
	for _, periods := range t {
		for _, p := range periods {
			counts[p]++
		}
	}
	return counts
}

// selectFirst returns the periods that the first of some rules with any result picks.
func (t Table) selectFirst(rules ...func(Period) bool) Table {
	for _, rule := range rules {
		if found := t.Select(func(_ string, p Period) bool { return rule(p) }); len(found) > 0 {
			return found
		}
	}
	return nil
}

// FindReplaced returns the periods whose times an operator corrects by giving next to some machines. That is her own
// period of exactly these machines. Otherwise it is a longer one of hers that they all share, unless she gives another
// reason. A plan with another reason corrects none. Every other period stays.
func (t Table) FindReplaced(machines []string, next Period) Table {
	own := t.SelectMachines(machines).Select(func(_ string, p Period) bool {
		return p.By == next.By && p.IsPlanned == next.IsPlanned && p.Until.After(next.Since) &&
			(!p.IsPlanned || p.Since.Before(next.Until) && (next.Reason == "" || next.Reason == p.Reason))
	})
	named, all := own.countMachines(), t.countMachines()

	isShared := func(p Period) bool { return named[p] == len(machines) }
	isExact := func(p Period) bool { return isShared(p) && all[p] == len(machines) }
	isShortened := func(p Period) bool {
		return isShared(p) && p.Until.After(next.Until) && (next.Reason == "" || next.Reason == p.Reason)
	}
	return own.selectFirst(isExact, isShortened)
}

// InheritReason gives a period without a reason that of the periods which it replaces.
func (p Period) InheritReason(replaced Table) Period {
	for _, old := range replaced.ListPeriods() {
		if p.Reason == "" {
			p.Reason = old.Reason
		}
	}
	return p
}

// MakeRoom returns the periods that must go so that some machines can take next. A full machine loses only those that
// next renews, as they pile up when a script repeats one command for a changing target.
func (t Table) MakeRoom(machines []string, next Period) (Table, error) {
	renewed := t.SelectMachines(machines).Select(func(name string, p Period) bool {
		return len(t[name]) >= maxPeriods && p.By == next.By && p.Reason == next.Reason &&
			!p.IsPlanned && !next.IsPlanned && !p.Until.After(next.Until)
	})
	for _, name := range machines {
		if len(t[name])-len(renewed[name]) >= maxPeriods {
			return nil, fmt.Errorf("%s already has %d maintenance periods; remove or cancel one first",
				name, len(t[name]))
		}
	}
	return renewed, nil
}

// Ending is an operator's request to end a maintenance.
type Ending struct {
	Machines  []string
	By        string
	IsPlanned bool      // IsPlanned cancels a planned maintenance, and leaves those that have begun.
	At        time.Time // At picks among planned ones by the second of their beginning, unless it is zero.
}

// FindEnded returns the periods that a request means. It prefers those that all its machines share, and the
// operator's own, so that the end of work on a whole rack does not bring a broken machine in it back.
func (t Table) FindEnded(e Ending) Table {
	candidates := t.SelectMachines(e.Machines).Select(func(_ string, p Period) bool {
		return p.IsPlanned == e.IsPlanned && (!e.IsPlanned || e.At.IsZero() || p.Since.Unix() == e.At.Unix())
	})
	named := candidates.countMachines()

	isShared := func(p Period) bool { return named[p] == len(e.Machines) }
	// A pattern may match machines that have enrolled since the period began.
	isWidest := func(p Period) bool { return named[p] == len(candidates) }
	isOwn := func(p Period) bool { return p.By == e.By }
	isOwnWidest := func(p Period) bool { return isOwn(p) && isWidest(p) }
	chosen := candidates.selectFirst(isOwnWidest, isShared, isOwn, isWidest, func(Period) bool { return true })

	// A machine that is done with an hour of patching may still be broken for a week.
	return chosen.Select(func(name string, p Period) bool {
		soonest := slices.MinFunc(chosen[name], func(a, b Period) int { return a.Until.Compare(b.Until) })
		return p.Reason == soonest.Reason
	})
}
