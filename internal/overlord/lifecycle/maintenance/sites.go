package maintenance

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

// listSiteMaintenance returns the periods of sub-overlords that are not over. If onlyLongest is set, it returns for each
// machine the one that has begun and lasts longest, unless one of this overlord lasts as long.
func (s *Service) listSiteMaintenance(f *groupmembers.Finder, onlyLongest bool) *apipb.MaintenanceList {
	type period struct {
		session.MapMaintenance
		site string
	}
	now := time.Now()
	periods := make(map[string][]period)
	f.VisitRecords(func(machine, site string, r directory.Record) {
		for _, p := range r.Maintenance {
			isAside := s.Storage.Maintenance().Has(machine, directory.DecodePeriod(p, site))
			isWanted := !onlyLongest || p.SinceMs <= now.UnixMilli()
			if !isAside && isWanted && p.UntilMs > now.UnixMilli() {
				periods[machine] = append(periods[machine], period{MapMaintenance: p, site: site})
			}
		}
	})

	machines := make(map[period][]string)
	for machine, all := range periods {
		if onlyLongest {
			longest := slices.MaxFunc(all, func(a, b period) int { return cmp.Compare(a.UntilMs, b.UntilMs) })
			own, _ := s.Storage.Maintenance().FindLongest(machine, now)
			all = slices.DeleteFunc([]period{longest}, func(p period) bool { return p.UntilMs <= apipb.Millis(own.Until) })
		}
		for _, p := range all {
			machines[p] = append(machines[p], machine)
		}
	}

	out := new(apipb.MaintenanceList)
	for p, names := range machines {
		described := directory.DescribeMaintenance(p.MapMaintenance, target.Fold(nameset.Sort(names)), p.site)
		if p.SinceMs > now.UnixMilli() {
			out.Planned = append(out.Planned, described)
		} else {
			out.Maintenance = append(out.Maintenance, described)
		}
	}
	sortByMachine(out.Maintenance)
	sortByMachine(out.Planned)
	return out
}

// sortByMachine puts periods into the order of their first machines, as those of one overlord are.
func sortByMachine(periods []*apipb.Maintenance) {
	first := make(map[*apipb.Maintenance]string, len(periods))
	for _, p := range periods {
		names, _ := target.Unfold(p.Machines) // They were just folded.
		first[p] = slices.Min(names)
	}
	slices.SortStableFunc(periods, func(a, b *apipb.Maintenance) int {
		return cmp.Or(cmp.Compare(first[a], first[b]), cmp.Compare(a.SinceMs, b.SinceMs), cmp.Compare(a.Site, b.Site))
	})
}

// describeLongest returns the longest period that covers each of some machines now, at any overlord of f.
func (s *Service) describeLongest(f *groupmembers.Finder, machines []string) []*apipb.Maintenance {
	below := s.listSiteMaintenance(f, true).Maintenance
	var covered []string
	for _, p := range below {
		names, _ := target.Unfold(p.Machines) // They were just folded.
		covered = append(covered, names...)
	}
	all := append(s.Storage.Maintenance().Describe(nameset.Subtract(machines, nameset.Sort(covered))), below...)
	sortByMachine(all)
	return all
}

// DescribeForOrder returns the maintenances for which an order leaves out some folded machines, including those of
// sub-overlords. It asks only the sub-overlords whose last records have one.
func (s *Service) DescribeForOrder(ctx context.Context, folded string, delegates bool) []*apipb.Maintenance {
	d := s.Directory.Last()
	readsSites := delegates && d.HasMaintenance()
	if !readsSites && s.Storage.Maintenance().IsEmpty() {
		return nil
	}
	machines, _ := target.Unfold(folded) // They were just folded.
	if !readsSites {
		return s.Storage.Maintenance().Describe(machines)
	}

	var resting []string
	groupmembers.NewFinder(d, s.Storage, machines).VisitRecords(func(machine, _ string, r directory.Record) {
		if len(r.Maintenance) > 0 {
			resting = append(resting, machine)
		}
	})
	f, _ := s.targets.Records.AskSites(ctx, nameset.Sort(resting))
	return s.describeLongest(f, machines)
}

// selectMeant returns the periods of another overlord that a request means.
func selectMeant(r *apipb.EndMaintenanceRequest, m session.Marks) []session.MapMaintenance {
	now := time.Now().UnixMilli()
	return slices.DeleteFunc(slices.Clone(m.Maintenance), func(p session.MapMaintenance) bool {
		if !r.Planned {
			isPlanned := p.SinceMs > now && !p.HasBegun
			return isPlanned || p.UntilMs <= now
		}
		isAtAnotherTime := r.AtMs != 0 && p.SinceMs/1000 != r.AtMs/1000
		return p.SinceMs <= now || isAtAnotherTime
	})
}

// dropKeptPeriods removes the periods from former sites that a request means, and returns them.
func (s *Service) dropKeptPeriods(
	ctx context.Context, r *apipb.EndMaintenanceRequest, machines []string,
) (maintenance.Table, error) {
	dropped := make(maintenance.Table)
	pick := func(name string, m session.Marks) session.Marks {
		meant := selectMeant(r, m)
		for _, p := range meant {
			period := directory.DecodePeriod(p, m.Author)
			period.IsPlanned = r.Planned
			if !slices.Contains(dropped[name], period) {
				dropped[name] = append(dropped[name], period)
			}
		}
		return session.Marks{Maintenance: meant}
	}
	_, err := s.Directory.DropKept(ctx, caller.From(ctx).Actor(), machines, false, pick)
	return dropped, err
}

// checkMaintenanceAtSites returns an error if a sub-overlord has a maintenance that a request means.
func (s *Service) checkMaintenanceAtSites(
	ctx context.Context, r *apipb.EndMaintenanceRequest, machines []string,
) error {
	if !s.targets.IsInATree() {
		return nil
	}

	left := s.targets.AskForLeftovers(ctx, nameset.Sort(machines))
	hasPeriod := func(m session.Marks) bool { return len(selectMeant(r, m)) > 0 }

	switch {
	case !r.Planned:
		left.Find(machines, hasPeriod, "a maintenance", "maintenance remove")
	case r.AtMs == 0:
		left.Find(machines, hasPeriod, "a planned maintenance", "maintenance cancel")
	default:
		at := time.UnixMilli(r.AtMs).UTC().Format(time.RFC3339)
		left.Find(machines, hasPeriod, "a planned maintenance", "maintenance cancel", "--at", at)
	}
	return left.Judge(false)
}
