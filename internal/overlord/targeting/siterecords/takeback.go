package siterecords

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// A site that was restored or rebuilt takes its own marks and its policy back from the top before it answers anybody.

// notePosition notes if the top has records of this site that its store has lost.
func (k *Keeper) notePosition(ctx context.Context, p session.LogPosition) error {
	isLost, err := k.hasLost(ctx, p)
	if !isLost {
		return err
	}
	return k.access.ChangeStanding(ctx, func(s *access.Standing) { s.LacksOwn = true })
}

func (k *Keeper) hasLost(ctx context.Context, p session.LogPosition) (bool, error) {
	if p != (session.LogPosition{}) && p == k.access.Standing().TakenBack {
		return false, nil
	}
	hasHad, err := k.Storage.HasHad(ctx, p)
	return err == nil && !hasHad, err
}

// TakeBackIfLost returns an error unless this overlord has all that it has told the top, or gets it back now.
func (k *Keeper) TakeBackIfLost(ctx context.Context) error {
	if !k.access.Standing().LacksOwn {
		return nil
	}
	k.takingBack.Lock()
	defer k.takingBack.Unlock()
	if !k.access.Standing().LacksOwn {
		return nil
	}
	return k.takeBack(ctx)
}

// fetchLost returns the top's records of this site if its store has lost them, and otherwise nil.
func (k *Keeper) fetchLost(ctx context.Context) (*directory.Records, error) {
	ctx, stop := context.WithTimeout(ctx, backgroundTime)
	defer stop()
	records, err := fetchParts(func(offset int, into *session.Part) error {
		return k.Parent.Agent.Ask(ctx, session.MethodOwnRecords, session.PartArgs{Offset: offset}, into)
	})
	switch {
	case err != nil:
		return nil, call.Errorf(call.Unavailable, "overlord/%s has yet to get its own labels, groups and policy from "+
			"the top: %s", k.Config.Name, call.DetailOf(err))
	case records == nil:
		return nil, nil
	}

	if isLost, err := k.hasLost(ctx, records.Position); !isLost {
		return nil, err
	}
	return records, nil
}

// takeBack may be repeated.
func (k *Keeper) takeBack(ctx context.Context) error {
	lost, err := k.fetchLost(ctx)
	if err != nil {
		return err
	}

	ctx = store.Important(context.WithoutCancel(ctx))
	position := k.access.Standing().TakenBack
	if lost != nil {
		// A restored store is older than the records. A new one may have newer entries, and has no older ones.
		isRestored := lost.Position.LogID == k.Storage.LogID()
		err := errors.Join(k.takeBackLabels(ctx, lost, isRestored), k.takeBackGroups(ctx, lost, isRestored),
			k.takeBackMaintenance(ctx, lost), k.takeBackPolicy(ctx, lost))
		if err != nil {
			return fmt.Errorf("take back this site's labels, groups and policy: %w", err)
		}
		position = lost.Position
		k.Log.Info("took this site's labels, groups, maintenances and policy back from the top")
	}
	return k.access.ChangeStanding(ctx, func(s *access.Standing) {
		s.LacksOwn = false
		s.TakenBack = position
	})
}

// listLost yields the records that a site takes back. A new store has none of the former ephemeral machines.
func listLost(lost *directory.Records, isRestored bool) map[*directory.Record][]string {
	machines := make(map[*directory.Record][]string)
	for name, record := range lost.All() {
		if isRestored || !record.IsEphemeral() {
			machines[record] = append(machines[record], name)
		}
	}
	return machines
}

func (k *Keeper) findTop() caller.Caller {
	return caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: cmp.Or(k.Parent.RootHost, k.Parent.Name)}}
}

func (k *Keeper) takeBackLabels(ctx context.Context, lost *directory.Records, isRestored bool) error {
	var changes []storage.LabelChange
	for record, machines := range listLost(lost, isRestored) {
		change := storage.LabelChange{Machines: nameset.Sort(machines), Set: record.Labels()}
		for _, name := range machines {
			for key := range k.Storage.Labels.Of(name) {
				if isRestored && change.Set[key] == "" && !slices.Contains(change.Remove, key) {
					change.Remove = append(change.Remove, key)
				}
			}
		}
		changes = append(changes, change)
	}
	_, err := k.Storage.ChangeLabels(ctx, k.findTop().Actor(), changes, false)
	return err
}

func (k *Keeper) takeBackGroups(ctx context.Context, lost *directory.Records, isRestored bool) (err error) {
	var described []string
	members := make(map[string][]string)
	for record, machines := range listLost(lost, isRestored) {
		described = append(described, machines...)
		for _, group := range record.Groups {
			members[group] = append(members[group], machines...)
		}
	}
	if !isRestored {
		described = nil
	}
	described = nameset.Sort(described)

	top, own := k.findTop(), k.Storage.Groups.Fixed()
	for name, def := range lost.Catalogue.Groups {
		want := nameset.Sort(slices.Concat(nameset.Subtract(own[name], described), members[name]))
		row := store.Group{Name: name, Live: def.Target, Where: def.Where}
		_, isStatic := own[name]
		dynamic := k.Storage.LiveGroup(name)
		hasDefinition := dynamic != nil && dynamic.Group == row
		switch {
		case def.Target != "" && !hasDefinition && lost.FindDynamicGroup(name).Expr != nil:
			err = errors.Join(err, k.Storage.SetLiveGroup(ctx, top, row))
		case def.Target == "" && (!isStatic || !slices.Equal(want, own[name])):
			_, failed := k.Storage.SetGroup(ctx, top, name, want, apipb.SetGroupRequest_REPLACE)
			err = errors.Join(err, failed)
		}
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(own)), maps.Keys(k.Storage.LiveGroups())) {
		if isRestored && !lost.HasGroup(name) {
			err = errors.Join(err, k.Storage.DeleteGroup(ctx, top, name))
		}
	}
	return err
}

func (k *Keeper) takeBackMaintenance(ctx context.Context, lost *directory.Records) (err error) {
	periods := make(maintenance.Table)
	for name, record := range lost.All() {
		for _, p := range record.Maintenance {
			periods[name] = append(periods[name], directory.DecodePeriod(p, ""))
		}
	}
	for _, p := range periods.Without(k.Storage.Maintenance().Own().SelectOpen()).ListPeriods() {
		if p.Until.After(time.Now()) {
			_, failed := k.Storage.BeginMaintenance(ctx, k.findTop().Actor(), p.Machines, p.Period)
			err = errors.Join(err, failed)
		}
	}
	return err
}

func (k *Keeper) takeBackPolicy(ctx context.Context, lost *directory.Records) error {
	if len(lost.Catalogue.Policies) == 0 {
		return nil
	}
	p, err := policy.Parse(lost.Catalogue.Policies[0])
	if err != nil {
		return err
	}
	return k.access.TakeBackPolicy(ctx, p, k.findTop().Actor())
}

// answerOwnRecords answers session.ownrecords, or relays it to the parent.
func (k *Keeper) answerOwnRecords(
	ctx context.Context, s *session.Session, in session.PartArgs,
) (out session.Part, _ error) {
	in.Path = strings.TrimSuffix(s.Peer().Name+"/"+in.Path, "/")
	if s.Peer().Role != pki.Overlord || subquery.CheckDepth(strings.Count(in.Path, "/")) != nil {
		return out, call.Errorf(call.Denied, "%.80q is not a sub-overlord", in.Path)
	}
	if k.Parent != nil {
		err := k.Parent.Agent.Ask(ctx, session.MethodOwnRecords, in, &out)
		return out, err
	}
	if err := k.checkMayShareRecords(); err != nil {
		return out, err
	}

	records, isSure := k.Directory.Now().FindOwnRecords(in.Path)
	if !isSure {
		return out, call.Errorf(call.Unavailable, "the top does not know this site's new place yet")
	}
	return encodePart(records, in.Offset)
}
