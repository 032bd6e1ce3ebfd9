package labels

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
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

// addForeign adds the labels of some machines that come from above, and those that can only exclude. isForAll also
// adds the names that have left their site.
func (t labelTable) addForeign(d *directory.Directory, machines []string, isForAll bool) {
	if !d.HasForeignMarks() {
		return
	}
	if isForAll {
		machines = nameset.Of(machines...).With(d.ListKept()...).List()
	}

	for _, name := range machines {
		record, _ := d.FindAbove(name)
		var taken label.Set
		for _, m := range record.Above {
			for key, value := range m.Labels {
				if taken[key] == "" {
					t.add(key, value, m.Author, name)
				}
			}
			taken = label.Merge(m.Labels, taken)
		}
		for _, m := range d.ListAsides(name) {
			for key, value := range m.Labels {
				t.add(key, value, m.Author, name)
			}
		}
	}
}

// dropKeptLabels removes the labels from former sites that some changes remove, and those from before a restore that
// they set anew. It returns the machines that had one.
func (s *Service) dropKeptLabels(
	ctx context.Context, changes []storage.LabelChange, isDryRun bool,
) (changed []string, _ error) {
	for _, c := range changes {
		pick := func(_ string, m session.Marks) session.Marks {
			picked := maps.Clone(m.Labels)
			maps.DeleteFunc(picked, func(key, _ string) bool {
				isReplaced := m.Author == s.Config.Name && c.Set[key] != ""
				return !isReplaced && !slices.Contains(c.Remove, key)
			})
			return session.Marks{Labels: picked}
		}
		some, err := s.Directory.DropKept(ctx, caller.From(ctx).Actor(), c.Machines, isDryRun, pick)
		if err != nil {
			return nil, err
		}
		changed = append(changed, some...)
	}
	return changed, nil
}

// addSiteLabels adds the labels of sub-overlords that no higher overlord overrides.
func (s *Service) addSiteLabels(t labelTable, f *groupmembers.Finder) {
	last := ""
	var taken []string
	f.VisitRecords(func(machine, site string, r directory.Record) {
		if machine != last {
			last = machine
			taken = slices.AppendSeq(taken[:0], maps.Keys(s.Storage.Labels.Of(machine)))
			taken = slices.AppendSeq(taken, maps.Keys(f.Directory.FindLabelsAbove(machine)))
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
		all = nameset.Sort(all)
		l.Machines = target.Fold(all)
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
	if len(all) == 0 || !s.targets.IsInATree() {
		return nil
	}

	left := s.targets.AskForLeftovers(ctx, nameset.Sort(all))
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		hasLabel := func(m session.Marks) bool { return m.Labels[key] != "" }
		left.Find(byKey[key], hasLabel, "the label "+key, "label remove", key)
	}
	return left.Judge(isDryRun)
}
