package annotations

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// askSites returns the routes to those of some machines that are below sub-overlords, with records of this moment.
func (s *Service) askSites(ctx context.Context, machines []string) (*groupmembers.Finder, *apipb.Coverage) {
	f := groupmembers.NewFinder(s.Directory.Now(), s.Storage, caller.ViewOf(ctx).Select(policy.Names, machines))
	silent := s.targets.Records.Refresh(ctx, f.ListSites())
	f.Directory = s.Directory.Last()
	return f, &apipb.Coverage{Silent: target.Fold(silent)}
}

// visitRecords calls visit for each record on the routes that orders take, the highest overlord of a machine first.
func visitRecords(f *groupmembers.Finder, visit func(machine, site string, r directory.Record)) {
	for _, r := range f.Routes {
		if r.IsSecond {
			continue
		}
		words := f.Directory.ListWords(r.Via)
		for _, name := range r.Machines {
			for _, w := range words {
				record, _ := w.FindRecord(name)
				visit(name, w.Site, record)
			}
		}
	}
}

// labelTable has the machines of each label, by the sub-overlord at which it was set. This overlord is "".
type labelTable map[[2]string]map[string][]string

func (t labelTable) add(key, value, site, machine string) {
	pair := [2]string{key, value}
	if t[pair] == nil {
		t[pair] = make(map[string][]string)
	}
	t[pair][site] = append(t[pair][site], machine)
}

// addSiteLabels adds the labels of sub-overlords that no higher overlord overrides.
func (s *Service) addSiteLabels(t labelTable, f *groupmembers.Finder) {
	last := ""
	var taken []string
	visitRecords(f, func(machine, site string, r directory.Record) {
		if machine != last {
			last = machine
			taken = slices.AppendSeq(taken[:0], maps.Keys(s.Storage.Labels.Of(machine)))
		}
		for key, value := range r.Labels() {
			if !slices.Contains(taken, key) {
				taken = append(taken, key)
				t.add(key, value, site, machine)
			}
		}
	})
}

func (t labelTable) describe() (labels []*apipb.Label) {
	for pair, bySite := range t {
		l := &apipb.Label{Key: pair[0], Value: pair[1], Sites: make(map[string]string)}
		var all []string
		for site, names := range bySite {
			all = append(all, names...)
			if site != "" {
				l.Sites[site] = target.Fold(nameset.Sort(names))
			}
		}
		l.Machines = target.Fold(nameset.Sort(all))
		l.Count = uint64(len(all))
		labels = append(labels, l)
	}
	slices.SortFunc(labels, func(a, b *apipb.Label) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value))
	})
	return labels
}

// listSiteMaintenance returns the periods of sub-overlords that are not over. If onlyLongest is set, it returns for each
// machine the one that has begun and lasts longest, unless one of this overlord lasts as long.
func (s *Service) listSiteMaintenance(f *groupmembers.Finder, onlyLongest bool) *apipb.MaintenanceList {
	type period struct {
		session.MapMaintenance
		site string
	}
	now := time.Now()
	periods := make(map[string][]period)
	visitRecords(f, func(machine, site string, r directory.Record) {
		for _, p := range r.Maintenance {
			if p.UntilMs > now.UnixMilli() && (!onlyLongest || p.SinceMs <= now.UnixMilli()) {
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

// DescribeForOrder returns the maintenances for which an order leaves out some folded machines. With one_fleet, those
// of sub-overlords count too. It asks only the sub-overlords whose last records have one.
func (s *Service) DescribeForOrder(ctx context.Context, folded string, delegates bool) []*apipb.Maintenance {
	d := s.Directory.Last()
	readsSites := delegates && s.Config.OneFleet && d.HasMaintenance()
	if !readsSites && s.Storage.Maintenance().IsEmpty() {
		return nil
	}
	machines, _ := target.Unfold(folded) // They were just folded.
	if !readsSites {
		return s.Storage.Maintenance().Describe(machines)
	}

	var resting []string
	visitRecords(groupmembers.NewFinder(d, s.Storage, machines), func(machine, _ string, r directory.Record) {
		if len(r.Maintenance) > 0 {
			resting = append(resting, machine)
		}
	})
	f, _ := s.askSites(ctx, nameset.Sort(resting))
	return s.describeLongest(f, machines)
}
