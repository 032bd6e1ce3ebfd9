package labels

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/target"
)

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
	f.VisitRecords(func(machine, site string, r directory.Record) {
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

// checkLabelsAtSites returns an error if a sub-overlord has a label that some changes remove.
func (s *Service) checkLabelsAtSites(ctx context.Context, changes []storage.LabelChange, isDryRun bool) error {
	var all []string
	byKey := make(map[string][]string)
	for _, c := range changes {
		for _, key := range c.Remove {
			byKey[key] = append(byKey[key], c.Machines...)
			all = append(all, c.Machines...)
		}
	}
	if len(all) == 0 || len(s.Fleet.Subs()) == 0 {
		return nil
	}

	left := s.targets.AskForLeftovers(ctx, nameset.Sort(all))
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		hasLabel := func(r directory.Record) bool { _, has := r.Labels()[key]; return has }
		left.Find(byKey[key], hasLabel, "the label "+key, "label remove", key)
	}
	return left.Judge(isDryRun)
}
