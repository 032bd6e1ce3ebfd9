package routes

import (
	"context"
	"slices"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/delegation"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// The map's file has no ephemeral machines, because it would keep the dead and lack the new ones. They are added to it
// in memory.

// liveMap is the map with the ephemeral machines.
type liveMap struct {
	base    *delegation.Index // base is the index of the file.
	version uint64            // version is that of the ephemeral machines.

	known  delegation.Map
	index  *delegation.Index
	barred []string
}

// findLiveMap returns nil if there is no map, or no ephemeral machine. The caller holds rt.index.mu, and has called
// freshIndex.
func (rt *Router) findLiveMap() (*liveMap, error) {
	x, table := &rt.index, &rt.Storage.Ephemeral
	if x.index == nil || table.IsEmpty() {
		x.live = nil
		return nil, nil
	}
	version := table.Version()
	if x.live != nil && x.live.base == x.index && x.live.version == version {
		return x.live, nil
	}

	if err := rt.loadKnownMap(); err != nil {
		return nil, err
	}
	known, clashes, err := rt.addEphemeral(*x.known, x.index)
	if err != nil {
		return nil, err
	}
	barred := nameset.Sort(slices.Concat(x.barred, clashes))
	index := delegation.Unambiguous(known, barred...).Index(barred...)
	x.live = &liveMap{base: x.index, version: version, known: known, index: index, barred: barred}
	return x.live, nil
}

// addEphemeral returns a map with the ephemeral machines that its index lacks, and the names that several of them have.
func (rt *Router) addEphemeral(m delegation.Map, ix *delegation.Index) (delegation.Map, []string, error) {
	places, clashes := rt.Storage.Ephemeral.ListPlaces()
	sites, paths := make(map[string][]delegation.Node), make(map[string]delegation.Path)
	for name, via := range places {
		if key := via.String(); !ix.Has(name) {
			sites[key], paths[key] = append(sites[key], delegation.Node{Name: name}), via
		}
	}

	self := m.Self
	self.Below = slices.Clone(self.Below)
	for key, nodes := range sites {
		for _, hop := range slices.Backward(paths[key]) {
			nodes = []delegation.Node{{Name: hop, Overlord: true, Below: nodes}}
		}
		self.Below = append(self.Below, nodes...) // New merges siblings of one name.
	}
	live, err := delegation.New(self)
	live.Cuts = slices.Concat(m.Cuts, live.Cuts)
	return live, slices.DeleteFunc(slices.Clone(clashes), ix.Has), err
}

// showEphemeral adds the ephemeral machines to a map for an operator.
func (rt *Router) showEphemeral(m delegation.Map, pb *apipb.FleetMap) (*apipb.FleetMap, error) {
	if rt.Storage.Ephemeral.IsEmpty() {
		return pb, nil
	}
	live, clashes, err := rt.addEphemeral(m, m.Index())
	if err != nil {
		return nil, err
	}

	out := &apipb.FleetMap{Root: apimap.Encode(live).Root, Conflicts: slices.Clone(pb.Conflicts), Cuts: pb.Cuts}
	for _, name := range clashes {
		out.Conflicts = append(out.Conflicts, &apipb.MapConflict{Name: name})
	}
	return out, nil
}

// FileIndex returns the index of the map without the ephemeral machines, or nil if there is no readable map.
func (rt *Router) FileIndex() *delegation.Index {
	rt.index.mu.Lock()
	defer rt.index.mu.Unlock()
	if rt.freshIndex() != nil {
		return nil
	}
	return rt.index.index
}

// Probe is the delegation.Probe with which this overlord builds its map. It leaves out the ephemeral machines.
func (rt *Router) Probe(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
	var ephemeral []string
	answer, err := rt.probePages(ctx, path, func(page []session.MapMachine) {
		for i := range page {
			if page[i].Ephemeral {
				ephemeral = append(ephemeral, page[i].Name)
			}
		}
	})
	ephemeral = nameset.Sort(ephemeral)
	answer.Machines = slices.DeleteFunc(answer.Machines, func(m delegation.Machine) bool {
		return !m.Overlord && nameset.Contains(ephemeral, m.Name)
	})
	return answer, err
}

// isEphemeral reports whether the overlord of a name says that its machine is ephemeral.
func (s *survey) isEphemeral(name string) bool {
	return slices.ContainsFunc(s.places[name], func(p place) bool { return p.said != nil && p.said.Ephemeral })
}

// AddOffline names the machines of an answer that an order may leave out: the offline ephemeral ones, and on request
// all offline ones.
func (rt *Router) AddOffline(ctx context.Context, r *apipb.ResolveRequest, out *apipb.ResolveResponse) error {
	if !r.Connected && rt.Storage.Ephemeral.IsEmpty() {
		return nil
	}
	names, _ := target.Unfold(out.Names) // They were just folded.
	if !r.Connected {
		out.Offline = target.Fold(rt.SelectOfflineEphemeral(names))
		return nil
	}

	offline := slices.DeleteFunc(names, func(name string) bool { return rt.Fleet.Session(name) != nil })
	if r.Delegate && len(nameset.Subtract(nameset.Sort(offline), rt.Fleet.Names())) > 0 {
		s, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listTotal})
		if err != nil {
			return err
		}
		offline = slices.DeleteFunc(offline, func(name string) bool {
			return slices.ContainsFunc(s.places[name], func(p place) bool { return p.rank() == 0 })
		})
	}
	out.Offline, out.Connected = target.Fold(offline), true
	return nil
}
