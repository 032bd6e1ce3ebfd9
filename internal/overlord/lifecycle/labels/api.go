package labels

import (
	"cmp"
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Limits of one request, for which the store's only writer does nothing else.
const (
	maxNamed  = label.MaxMachines
	maxLabels = label.MaxChanges
)

// Labels implements LabelServiceHandler.
func (s *Service) Labels(ctx context.Context, r *apipb.LabelsRequest) (*apipb.LabelsResponse, error) {
	names, err := target.Unfold(r.Machines)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	}
	below := names
	if r.Machines == "" {
		names = s.Directory.OmitRetired(s.Storage.Labels.Machines())
		below = s.Directory.Now().Names.List()
	}

	table := make(labelTable)
	for _, name := range names {
		above := s.Directory.Last().FindLabelsAbove(name)
		for key, value := range s.Storage.Labels.Of(name) {
			if above[key] == "" || above[key] == value {
				table.add(key, value, "", name)
			}
		}
	}
	coverage := s.targets.DescribeLeftOut(ctx)
	if r.Delegate || coverage == nil {
		table.addForeign(s.Directory.Now(), below, r.Machines == "")
	}
	if r.Delegate && coverage != nil {
		var sites *groupmembers.Finder
		sites, coverage = s.targets.Records.AskSites(ctx, below)
		s.addSiteLabels(table, sites)
	}
	return &apipb.LabelsResponse{Labels: table.describe(), Coverage: coverage}, nil
}

// SetLabels implements LabelServiceHandler.
func (s *Service) SetLabels(ctx context.Context, r *apipb.SetLabelsRequest) (*apipb.SetLabelsResponse, error) {
	c, err := s.access.Admit(ctx, policy.LabelsSet, "labels")
	if err != nil {
		return nil, err
	}
	changes, names, err := readChanges(r.Changes)
	if err != nil {
		return nil, err
	}
	listStopped := s.AllParts.WatchSignedWork(ctx)
	// Changing a label is a way to stop work, so it may use the store's reserve.
	changed, err := s.Storage.ChangeLabels(store.Important(ctx), c.Actor(), changes, r.DryRun)
	if err != nil {
		return nil, err
	}
	kept, err := s.dropKeptLabels(ctx, changes, r.DryRun)
	if err != nil {
		return nil, err
	}
	changed = nameset.Sort(append(changed, kept...))

	err = s.checkLabelsAtSites(ctx, changes, r.DryRun)
	if !r.DryRun {
		s.targets.Records.ConfirmChange(ctx, names)
	}
	return &apipb.SetLabelsResponse{
		Changed: target.Fold(changed), Unknown: target.Fold(s.Directory.Now().SelectUnknown(names)),
		Hints: listStopped(),
	}, err
}

// readChanges checks a request, and also returns all of its machines, sorted.
func readChanges(in []*apipb.LabelChange) (changes []storage.LabelChange, all []string, err error) {
	labels := 0
	for _, c := range in {
		names, err := target.Unfold(c.Machines)
		err = cmp.Or(err, label.Set(c.Set).Check())
		for _, key := range c.Remove {
			err = cmp.Or(err, label.CheckKey(key))
		}
		all, labels = append(all, names...), labels+len(names)*(len(c.Set)+len(c.Remove))
		switch {
		case err != nil:
			return nil, nil, call.Errorf(call.Invalid, "%v", err)
		case len(c.Remove) > label.PerMachine:
			return nil, nil, call.Errorf(call.Invalid, "cannot remove more than %d labels at once", label.PerMachine)
		case len(all) > maxNamed || labels > maxLabels:
			return nil, nil, call.Errorf(call.TooMany, "cannot change more than %d machines or %d labels at once",
				maxNamed, maxLabels)
		}
		changes = append(changes, storage.LabelChange{Machines: names, Set: c.Set, Remove: c.Remove})
	}
	slices.Sort(all)
	return changes, slices.Compact(all), nil
}

// ReloadLabels reads the labels if that has failed after a change.
func (s *Service) ReloadLabels(ctx context.Context) error { return s.Storage.LoadLabels(ctx) }
