package routes

import (
	"context"
	"maps"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// CountMachines returns the census of the machines that the caller may know.
func (rt *Router) CountMachines(ctx context.Context, r *apipb.CensusRequest) (*apipb.Census, error) {
	isWhole := len(rt.Fleet.Subs()) > 0
	if r.Delegate != nil {
		isWhole = *r.Delegate
	}
	if isWhole {
		return TreeAPI{rt}.countTree(ctx, r.Groups)
	}
	return TreeAPI{rt}.countOwn(ctx, r.Groups)
}

func (a TreeAPI) countTree(ctx context.Context, groups bool) (*apipb.Census, error) {
	ask := session.MapArgs{Details: true, Groups: groups, Pending: true}
	s, err := a.surveyTree(ctx, surveyOptions{ask: ask, wait: listWait, total: listTotal})
	if err != nil {
		return nil, err
	}
	narrowSurvey(ctx, s)

	out, err := a.classifyPlaces(ctx, s, s.ix.Names(), groups)
	if err != nil {
		return nil, err
	}
	for _, class := range out.Classes {
		class.AgentVersion = truncate.Line(class.AgentVersion, maxDetailText)
	}
	out.Delegate, out.Summary = true, a.summarize(ctx, s, true)
	return out, nil
}

// countOwn has only this overlord's own machines in its classes, and the others in its summary.
func (a TreeAPI) countOwn(ctx context.Context, groups bool) (*apipb.Census, error) {
	own, err := a.reportOwnCensus(ctx, session.MapArgs{Details: true, Groups: groups})
	if err != nil {
		return nil, err
	}
	s := &survey{places: make(map[string][]place), reports: map[string]*report{"": own}}
	at, names := &station{report: own}, make([]string, len(own.machines))
	for i := range own.machines {
		names[i] = own.machines[i].Name
		s.places[names[i]] = []place{{at: at, said: &own.machines[i], index: i}}
	}

	out, err := a.classifyPlaces(ctx, s, names, groups)
	if err != nil {
		return nil, err
	}
	summary, err := a.Summary(ctx, new(apipb.TreeSummaryRequest))
	if err != nil {
		return nil, err
	}
	out.Summary = summary
	return out, nil
}

// placeKey is an apipb.MachineClass that can be compared.
type placeKey struct {
	via, version string
	groups       string // groups is joined by spaces.

	isConnected, isUnreachable, isOverlord, isCloned, isRefusing, inMaintenance, isEphemeral bool
}

type placeClass struct {
	placeKey
	names []string
}

// classifyPlaces returns the classes of those of some sorted names that the caller may know.
func (a TreeAPI) classifyPlaces(ctx context.Context, s *survey, all []string, groups bool) (*apipb.Census, error) {
	out, view := new(apipb.Census), caller.ViewOf(ctx)
	names := view.Select(policy.Names, all)
	addRecords := a.prepareRecords(ctx, s, names)
	if groups {
		if err := a.addOwnGroups(ctx, s, all); err != nil {
			return nil, err
		}
		out.LabelKeys = a.listLabelKeys(s, view.Select(policy.Facts, names), addRecords)
	}

	var (
		classes []*placeClass
		last    *placeClass
	)
	byKey, periods := make(map[placeKey]*placeClass), a.Storage.Maintenance()
	hasMaintenanceBelow := a.Directory.Last().HasMaintenance()
	for _, name := range names {
		for _, p := range s.places[name] {
			key := classifyPlace(p, name, periods)
			if hasMaintenanceBelow && !key.inMaintenance {
				recorded := &apipb.Minion{Name: name}
				addRecords(recorded, p)
				key.inMaintenance = recorded.Maintenance != nil
			}
			if groups {
				key.groups = strings.Join(s.listGroups(p, name), " ")
			}
			if last == nil || last.placeKey != key { // Neighbours are mostly of one class.
				last = byKey[key]
			}
			if last == nil {
				last = &placeClass{placeKey: key}
				byKey[key], classes = last, append(classes, last)
			}
			last.names = append(last.names, name)
		}
	}

	for _, k := range classes {
		out.Classes = append(out.Classes, &apipb.MachineClass{
			Names: target.Fold(k.names), Via: k.via, Connected: k.isConnected, Unreachable: k.isUnreachable,
			Overlord: k.isOverlord, Cloned: k.isCloned, Refusing: k.isRefusing, InMaintenance: k.inMaintenance,
			AgentVersion: k.version, Groups: strings.Fields(k.groups), Ephemeral: k.isEphemeral,
		})
	}
	return out, nil
}

func classifyPlace(p place, name string, periods *storage.Maintenance) placeKey {
	key := placeKey{via: p.at.via, inMaintenance: periods.DescribeOne(name) != nil}
	if p.said == nil {
		key.isUnreachable, key.isOverlord = true, p.node.Overlord
		return key
	}

	key.isConnected, key.isOverlord, key.isEphemeral = p.said.Alive, p.said.Overlord, p.said.Ephemeral
	if d := p.said.Detail; d != nil {
		key.version, key.isCloned, key.isRefusing = d.Version, d.Cloned, d.Refusing && p.said.Alive
		key.inMaintenance = key.inMaintenance || d.Maintenance != nil
	}
	return key
}

// listLabelKeys returns the sorted keys of the labels that some machines have, at any overlord.
func (a TreeAPI) listLabelKeys(s *survey, names []string, addRecords func(*apipb.Minion, place)) []string {
	used := make(label.Set)
	recorded := new(apipb.Minion)
	for _, name := range names {
		maps.Copy(used, a.Storage.Labels.Of(name))
		maps.Copy(used, a.Directory.Last().FindLabelsAbove(name))
		for _, p := range s.places[name] {
			recorded.Name = name
			recorded.Labels = nil
			addRecords(recorded, p)
			maps.Copy(used, recorded.Labels)

			if class := p.class(); class != nil {
				for _, key := range class.LabelKeys {
					used[key] = ""
				}
			} else if p.said != nil && p.said.Detail != nil && label.Set(p.said.Detail.Labels).Check() == nil {
				maps.Copy(used, p.said.Detail.Labels)
			}
		}
	}
	return slices.Sorted(maps.Keys(used))
}
