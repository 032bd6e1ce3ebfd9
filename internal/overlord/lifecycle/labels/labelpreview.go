package labels

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/preview"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// maxLabelDifferences keeps the preview of a large import within one message.
const maxLabelDifferences = 10_000

// LabelPreview answers the previews of labels.
type LabelPreview struct{ Service *Service }

// PreviewSetLabels implements PreviewServiceHandler.
func (p LabelPreview) PreviewSetLabels(
	ctx context.Context, r *apipb.SetLabelsRequest,
) (*apipb.PreviewLabelsResponse, error) {
	s := p.Service
	if _, err := s.access.Admit(ctx, policy.LabelsSet, "labels"); err != nil {
		return nil, err
	}
	changes, names, err := readChanges(r.Changes)
	if err != nil {
		return nil, err
	}
	before, after, err := s.Storage.PlanLabels(ctx, changes)
	if err != nil {
		return nil, err
	}

	if err := s.checkLabelsAtSites(ctx, changes, true); err != nil {
		return nil, err
	}

	changed := slices.Sorted(maps.Keys(after))
	_, hidden := caller.ViewOf(ctx).Split(policy.Facts, changed)
	return &apipb.PreviewLabelsResponse{
		Preview: compareLabels(before, after, hidden),
		Outcome: &apipb.SetLabelsResponse{
			Changed: target.Fold(changed), Unknown: target.Fold(s.Directory.Now().SelectUnknown(names)),
		},
	}, nil
}

// labelEdit is the change of one label. An empty value stands for a missing label.
type labelEdit struct{ key, before, after string }

// compareLabels joins the machines whose label changes in the same way. The old values of the sorted machines of
// hidden are left out.
func compareLabels(before, after map[string]label.Set, hidden []string) *apipb.Preview {
	machines := make(map[labelEdit][]string)
	for name, next := range after {
		for key := range label.Merge(before[name], next) {
			edit := labelEdit{key, before[name][key], next[key]}
			if edit.before == edit.after {
				continue
			}
			if nameset.Contains(hidden, name) {
				edit.before = "(hidden)"
			}
			machines[edit] = append(machines[edit], name)
		}
	}

	out := &apipb.Preview{Action: preview.None}
	edits := slices.SortedFunc(maps.Keys(machines), func(a, b labelEdit) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.after, b.after), cmp.Compare(a.before, b.before))
	})
	if len(edits) > maxLabelDifferences {
		edits, out.Notes = edits[:maxLabelDifferences], []string{"only the first 10,000 differences are shown"}
	}
	for _, e := range edits {
		preview.AddDifference(out, &apipb.SettingDifference{
			Field: e.key, Before: e.before, After: e.after, Machines: target.Fold(nameset.Sort(machines[e])),
		})
	}
	return out
}
