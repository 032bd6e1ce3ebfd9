package routes

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
)

// prepareRecords returns a function that completes the rows of some machines. A survey has only the word of a machine's
// own overlord, so it adds that of the sub-overlords above, and the last word of a silent one.
func (rt *Router) prepareRecords(ctx context.Context, s *survey, names []string) func(*apipb.Minion, place) {
	rt.targets.Records.Refresh(ctx, s.listSitesAbove(names))
	d := rt.Directory.Last()
	routes := make(map[*station]directory.Words)
	return func(m *apipb.Minion, p place) {
		words, isKnown := routes[p.at]
		if !isKnown {
			words = d.ListWords(p.at.via)
			routes[p.at] = words
		}
		if p.said != nil && len(words) > 0 {
			words = words[:len(words)-1]
		}
		addRecords(m, words)
	}
}

// listSitesAbove returns the paths of the sub-overlords that are above the own overlord of some machine, and have
// answered.
func (s *survey) listSitesAbove(names []string) (paths []string) {
	routes := make(map[*station]bool)
	for _, name := range names {
		for _, p := range s.places[name] {
			routes[p.at] = true
		}
	}
	for at := range routes {
		for depth := 1; depth < len(at.path); depth++ {
			if via := at.path[:depth].String(); s.reports[via] != nil {
				paths = append(paths, via)
			}
		}
	}
	return nameset.Sort(paths)
}

// addRecords gives a machine the labels and the longest maintenance of some sub-overlords.
func addRecords(m *apipb.Minion, words directory.Words) {
	for _, w := range slices.Backward(words) {
		record, _ := w.FindRecord(m.Name)
		m.Labels = label.Merge(m.Labels, record.Labels())
		for _, p := range record.Maintenance {
			now := time.Now().UnixMilli()
			if p.SinceMs <= now && p.UntilMs > max(now, m.Maintenance.GetUntilMs()) {
				m.Maintenance = directory.DescribeMaintenance(p, m.Name, w.Site)
			}
		}
	}
}
