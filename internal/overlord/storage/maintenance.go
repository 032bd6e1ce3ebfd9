package storage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/maintenance"
	"dominion/internal/store"
	"dominion/target"
)

// Maintenance holds the periods of all machines at one moment. It never changes: the next moment has a new one.
type Maintenance struct {
	periods map[string]maintenance.Period
	names   []string // These are sorted.
}

type maintenanceCache struct {
	changing sync.Mutex // It is held from reading now until the next one is stored.
	now      atomic.Pointer[Maintenance]
}

func (c *maintenanceCache) put(periods map[string]maintenance.Period) {
	c.now.Store(&Maintenance{periods, slices.Sorted(maps.Keys(periods))})
}

// Maintenance returns the current periods.
func (k *Storage) Maintenance() *Maintenance { return k.maintenance.now.Load() }

// Of returns a machine's period, or the zero value.
func (m *Maintenance) Of(machine string) maintenance.Period { return m.periods[machine] }

// Covers reports whether a machine's maintenance lasts beyond a time.
func (m *Maintenance) Covers(machine string, at time.Time) bool {
	return m.periods[machine].Until.After(at)
}

// Machines returns the sorted names that have a period, which may just have ended. The caller must not change them.
func (m *Maintenance) Machines() []string { return m.names }

// Describe returns the periods that cover some machines now, each once with its machines.
func (m *Maintenance) Describe(machines []string) (out []*apipb.Maintenance) {
	if len(m.periods) == 0 {
		return nil
	}
	var periods []maintenance.Period
	alike, now := make(map[maintenance.Period][]string), time.Now()
	for _, name := range machines {
		if p := m.periods[name]; p.Until.After(now) {
			if alike[p] = append(alike[p], name); len(alike[p]) == 1 {
				periods = append(periods, p)
			}
		}
	}
	for _, p := range periods {
		out = append(out, DescribePeriod(p, alike[p]))
	}
	return out
}

// DescribeOne returns the period that covers a machine now, or nil.
func (m *Maintenance) DescribeOne(machine string) *apipb.Maintenance {
	if p, ok := m.periods[machine]; ok && p.Until.After(time.Now()) {
		return DescribePeriod(p, []string{machine})
	}
	return nil
}

// DescribePeriod converts a period for the API.
func DescribePeriod(p maintenance.Period, machines []string) *apipb.Maintenance {
	return &apipb.Maintenance{
		Machines: target.Fold(machines), SinceMs: apipb.Millis(p.Since), UntilMs: apipb.Millis(p.Until),
		Operator: p.By, Reason: p.Reason,
	}
}

func (k *Storage) loadMaintenance(ctx context.Context) error {
	rows, err := k.DB.AllMaintenance(ctx)
	periods := make(map[string]maintenance.Period, len(rows))
	for _, r := range rows {
		periods[r.Machine] = r.Period
	}
	k.maintenance.put(periods)
	return err
}

// BeginMaintenance stores and audits a period for some machines.
func (k *Storage) BeginMaintenance(ctx context.Context, actor string, machines []string, p maintenance.Period) error {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()
	ctx = store.Important(context.WithoutCancel(ctx)) // It stops work, and the cache must learn the outcome.
	next := maps.Clone(k.Maintenance().periods)
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		for _, name := range machines {
			if err := tx.PutMaintenance(ctx, store.Maintenance{Machine: name, Period: p}); err != nil {
				return err
			}
			next[name] = p
		}
		return auditMachines(tx, actor, "maintenance.begin", machines, p.String())
	})
	if err == nil {
		k.maintenance.put(next)
	}
	return err
}

// EndMaintenance removes and audits the periods that ends picks.
func (k *Storage) EndMaintenance(
	ctx context.Context, actor, why string, ends func(machine string, p maintenance.Period) bool,
) error {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()
	now := k.Maintenance()
	machines := slices.DeleteFunc(slices.Clone(now.names), func(name string) bool { return !ends(name, now.periods[name]) })
	if len(machines) == 0 {
		return nil
	}
	ctx = store.Important(context.WithoutCancel(ctx))
	next := maps.Clone(now.periods)
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		for _, name := range machines {
			if err := tx.DeleteMaintenance(ctx, name); err != nil {
				return err
			}
			delete(next, name)
		}
		return auditMachines(tx, actor, "maintenance.end", machines, why)
	})
	if err == nil {
		k.maintenance.put(next)
	}
	return err
}
