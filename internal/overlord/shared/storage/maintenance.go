package storage

import (
	"context"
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
}

type maintenanceCache struct {
	now   atomic.Pointer[Maintenance]
	queue unstoredstops.Queue // queue is not Storage.Stops, which gets further on a full disk.

	changing sync.Mutex // changing is held from reading stored until the next table is stored.

	mu       sync.Mutex
	stored   maintenance.Table // stored changes only under both mutexes.
	unstored maintenance.Table // unstored periods are in force too, but replace none yet.
}

func (c *maintenanceCache) put(stored maintenance.Table) { c.publish(func() { c.stored = stored }) }

// publish changes the tables, and puts them in force.
func (c *maintenanceCache) publish(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()

	periods := c.stored.With(c.unstored)
	begun := periods.Select(func(_ string, p maintenance.Period) bool { return !p.IsPlanned })
	c.now.Store(&Maintenance{periods, begun.ListMachines(), time.Now()})
}

func (k *Storage) loadMaintenance(ctx context.Context) error {
	periods, err := k.DB.AllMaintenance(ctx)
	k.maintenance.put(periods)
	return err
}

// Maintenance returns the current periods.
func (k *Storage) Maintenance() *Maintenance { return k.maintenance.now.Load() }

// IsEmpty reports whether there is no period, not even a planned one.
func (m *Maintenance) IsEmpty() bool { return len(m.periods) == 0 }

// SelectOpen returns the periods whose time is not over.
func (m *Maintenance) SelectOpen() maintenance.Table {
	now := time.Now()
	return m.periods.Select(func(_ string, p maintenance.Period) bool { return p.Until.After(now) })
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
		Operator: p.By, Reason: p.Reason,
	}
}
