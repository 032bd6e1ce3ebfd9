package annotations

import (
	"context"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// checkLabelsAtSites returns an error if a sub-overlord has a label that some changes remove.
func (s *Service) checkLabelsAtSites(
	ctx context.Context, changes []storage.LabelChange, isDryRun bool,
) (hints []string, _ error) {
	var all []string
	byKey := make(map[string][]string)
	for _, c := range changes {
		for _, key := range c.Remove {
			byKey[key] = append(byKey[key], c.Machines...)
			all = append(all, c.Machines...)
		}
	}
	if len(all) == 0 || len(s.Fleet.Subs()) == 0 {
		return nil, nil
	}

	left := s.targets.AskForLeftovers(ctx, nameset.Sort(all))
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		hasLabel := func(r directory.Record) bool { _, has := r.Labels()[key]; return has }
		left.Find(byKey[key], hasLabel, "the label "+key, "label remove", key)
	}
	return left.Judge(isDryRun)
}

// checkMaintenanceAtSites returns an error if a sub-overlord has a maintenance that a request means.
func (s *Service) checkMaintenanceAtSites(
	ctx context.Context, r *apipb.EndMaintenanceRequest, machines []string,
) (hints []string, _ error) {
	if len(s.Fleet.Subs()) == 0 {
		return nil, nil
	}

	left := s.targets.AskForLeftovers(ctx, nameset.Sort(machines))
	now := time.Now().UnixMilli()
	isMeant := func(p session.MapMaintenance) bool {
		if !r.Planned {
			return p.SinceMs <= now && p.UntilMs > now
		}
		return p.SinceMs > now && (r.AtMs == 0 || p.SinceMs/1000 == r.AtMs/1000)
	}
	hasPeriod := func(record directory.Record) bool { return slices.ContainsFunc(record.Maintenance, isMeant) }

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
