package storage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

// maintenanceLead is how early machines hear of a planned maintenance. They start schedules by their own clocks, often
// at the same full hour.
const maintenanceLead = 5 * time.Second

// Maintenance holds the periods of all machines at one moment. It never changes: the next moment has a new one.
type Maintenance struct {
	periods maintenance.Table
	names   []string // These have a period that has begun, and are sorted.
	made    time.Time
	own     *Maintenance
}

func newMaintenance(periods maintenance.Table) *Maintenance {
	begun := periods.Select(func(_ string, p maintenance.Period) bool { return !p.IsPlanned })
	m := &Maintenance{periods: periods, names: begun.ListMachines(), made: time.Now()}
	m.own = m
	return m
}

// Own returns only the periods that were set at this overlord.
func (m *Maintenance) Own() *Maintenance { return m.own }

type maintenanceCache struct {
	now   atomic.Pointer[Maintenance]
	queue unstoredstops.Queue // queue is not Storage.Stops, which gets further on a full disk.

	changing sync.Mutex // changing is held from reading stored until the next table is stored.

	mu       sync.Mutex
	stored   maintenance.Table // stored changes only under both mutexes.
	unstored maintenance.Table // unstored periods are in force too, but replace none yet.
	foreign  maintenance.Table // foreign periods are those of other overlords.
}

func (c *maintenanceCache) put(stored maintenance.Table) { c.publish(func() { c.stored = stored }) }

// publish changes the tables, and puts them in force.
func (c *maintenanceCache) publish(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()

	c.addForeignLocked(newMaintenance(c.stored.With(c.unstored)))
}

// addForeignLocked puts the own periods in force, with those of other overlords as they stand at this time.
func (c *maintenanceCache) addForeignLocked(own *Maintenance) {
	if len(c.foreign) == 0 {
		c.now.Store(own)
		return
	}

	now := time.Now()
	open := c.foreign.Select(func(_ string, p maintenance.Period) bool { return p.Until.After(now) })
	for _, periods := range open {
		for i := range periods {
			periods[i].IsPlanned = !periods[i].Covers(now)
		}
	}
	all := newMaintenance(own.periods.With(open))
	all.own = own
	c.now.Store(all)
}

// SetForeignMaintenance replaces the periods that the overlords above have set, or sites off a machine's route.
func (k *Storage) SetForeignMaintenance(periods maintenance.Table) {
	c := &k.maintenance
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.EqualFunc(c.foreign, periods, slices.Equal) {
		c.foreign = periods
		c.addForeignLocked(c.now.Load().own)
	}
}

func (k *Storage) loadMaintenance(ctx context.Context) error {
	periods, err := k.DB.AllMaintenance(ctx)
	k.maintenance.put(periods)
	return err
}

// Maintenance returns the current periods, with the foreign ones. Those of the sites on a machine's route are in the
// directory.
func (k *Storage) Maintenance() *Maintenance { return k.maintenance.now.Load() }

// IsEmpty reports whether there is no period, not even a planned one.
func (m *Maintenance) IsEmpty() bool { return len(m.periods) == 0 }

// FindNextStep returns when a period is next announced, begins or ends, or zero. The time is past if that is overdue.
func (m *Maintenance) FindNextStep() time.Time {
	var steps []time.Time
	for _, periods := range m.periods {
		for _, p := range periods {
			switch notice := p.Since.Add(-maintenanceLead); {
			case !p.IsPlanned:
				steps = append(steps, p.Until)
			case notice.After(m.made):
				steps = append(steps, notice)
			default:
				steps = append(steps, p.Since)
			}
		}
	}
	if len(steps) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(steps, time.Time.Compare)
}

// SelectOpen returns the periods whose time is not over.
func (m *Maintenance) SelectOpen() maintenance.Table {
	now := time.Now()
	return m.periods.Select(func(_ string, p maintenance.Period) bool { return p.Until.After(now) })
}

// Has reports whether a machine has a period of the same overlord and times.
func (m *Maintenance) Has(machine string, p maintenance.Period) bool {
	return slices.ContainsFunc(m.periods[machine], func(other maintenance.Period) bool {
		other.IsPlanned = p.IsPlanned
		return other == p
	})
}

// Covers reports whether a machine is in maintenance at a time, which is now or later.
func (m *Maintenance) Covers(machine string, at time.Time) bool {
	_, found := m.periods.FindLongest(machine, at)
	return found
}

// FindLongest returns the period that covers a machine at a time, and lasts longest.
func (m *Maintenance) FindLongest(machine string, at time.Time) (maintenance.Period, bool) {
	return m.periods.FindLongest(machine, at)
}

// ListPeriods returns all periods of some machines, each once.
func (m *Maintenance) ListPeriods(machines []string) []maintenance.Shared {
	return m.periods.SelectMachines(machines).ListPeriods()
}

// Machines returns the sorted names that have a begun period, which may just have ended. The caller must not change
// them.
func (m *Maintenance) Machines() []string { return m.names }

// Describe returns the longest period that covers each of some machines now, once with all its machines.
func (m *Maintenance) Describe(machines []string) []*apipb.Maintenance {
	return m.describeAhead(machines, time.Now(), 0)
}

// DescribeImminent is Describe for a time, but also has the planned periods that are about to begin.
func (m *Maintenance) DescribeImminent(machines []string, now time.Time) []*apipb.Maintenance {
	return m.describeAhead(machines, now, maintenanceLead)
}

func (m *Maintenance) describeAhead(machines []string, now time.Time, lead time.Duration) []*apipb.Maintenance {
	if m.IsEmpty() {
		return nil
	}

	longest := make(maintenance.Table)
	for _, name := range machines {
		p, found := m.periods.FindLongest(name, now.Add(lead))
		if !found {
			p, found = m.periods.FindLongest(name, now)
		}
		if found {
			p.IsPlanned = false
			longest[name] = []maintenance.Period{p}
		}
	}
	return DescribeTable(longest).Maintenance
}

// DescribeOne returns the longest period that covers a machine now, or nil.
func (m *Maintenance) DescribeOne(machine string) *apipb.Maintenance {
	if p, found := m.periods.FindLongest(machine, time.Now()); found {
		return DescribePeriod(p, []string{machine})
	}
	return nil
}

// DescribeTable converts periods for the API.
func DescribeTable(t maintenance.Table) *apipb.MaintenanceList {
	out := new(apipb.MaintenanceList)
	for _, p := range t.ListPeriods() {
		if p.IsPlanned {
			out.Planned = append(out.Planned, DescribePeriod(p.Period, p.Machines))
		} else {
			out.Maintenance = append(out.Maintenance, DescribePeriod(p.Period, p.Machines))
		}
	}
	return out
}

// DescribePeriod converts a period for the API.
func DescribePeriod(p maintenance.Period, machines []string) *apipb.Maintenance {
	return &apipb.Maintenance{
		Machines: target.Fold(machines), SinceMs: apipb.Millis(p.Since), UntilMs: apipb.Millis(p.Until),
		Operator: p.By, Reason: p.Reason, Site: p.Site,
	}
}
