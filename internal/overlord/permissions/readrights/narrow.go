package readrights

import (
	"encoding/json"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/module"
)

// narrowAnswer removes from an answer what lies outside a view.
func narrowAnswer(v *policy.View, answer any) {
	if v.HasAll(policy.Facts) {
		return
	}
	switch m := answer.(type) {
	case *apipb.ResolveResponse:
		narrowModules(v, m.Modules)
	case *apipb.ModulesResponse:
		narrowModules(v, m)
	case *apipb.MinionsResponse:
		narrowMachines(v, m.Minions)
	case *apipb.TreeMinionsResponse:
		var machines []*apipb.Minion
		for _, row := range m.Minions {
			machines = append(machines, row.Minion)
		}
		narrowMachines(v, machines)
	case *apipb.GroupsResponse:
		m.Sources = nil
		m.Groups = slices.DeleteFunc(m.Groups, func(g *apipb.Group) bool {
			all := g.Count
			if g.Members, g.Count = v.SelectFolded(policy.Names, g.Members); g.Live != "" {
				g.Live, g.Where = g.Members, "" // Both may name other machines.
			}
			return g.Count == 0 && all > 0
		})
	case *apipb.LabelsResponse:
		m.Labels = slices.DeleteFunc(m.Labels, func(l *apipb.Label) bool {
			l.Machines, l.Count = v.SelectFolded(policy.Facts, l.Machines)
			for site, machines := range l.Sites {
				l.Sites[site], _ = v.SelectFolded(policy.Facts, machines)
			}
			maps.DeleteFunc(l.Sites, func(_, machines string) bool { return machines == "" })
			return l.Count == 0
		})
	case *apipb.MapResponse:
		narrowMap(v, m.Map)
	}
}

// narrowMachines leaves of a machine without readable facts only what an order to it would show.
func narrowMachines(v *policy.View, machines []*apipb.Minion) {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.Name
	}
	readable := nameset.Of(v.Select(policy.Facts, names)...)
	withFacts := nameset.Of(v.Select(policy.BareFacts, names)...)
	for _, m := range machines {
		if !readable.Has(m.Name) {
			m.Labels, m.Address, m.DialAddress = nil, "", ""
		}
		if !withFacts.Has(m.Name) {
			m.Facts, m.FactsAtMs = nil, 0
		}
	}
}

// narrowModules keeps a site's method that machines below sub-overlords have, since their names are not known here.
func narrowModules(v *policy.View, m *apipb.ModulesResponse) {
	if m == nil {
		return
	}
	m.Disabled = slices.DeleteFunc(m.Disabled, func(d *apipb.DisabledModule) bool {
		d.Names, d.Count = v.SelectFolded(policy.Names, d.Names)
		return d.Count == 0
	})
	shown := make(map[string]bool)
	m.Offered = slices.DeleteFunc(m.Offered, func(o *apipb.OfferedMethod) bool {
		var schema module.Schema
		_ = json.Unmarshal(o.Schema, &schema) // The catalogue has parsed it.
		_, direct := (*policy.View)(nil).SelectFolded(policy.Names, o.Names)
		isBelow := o.Count > direct
		o.Names, o.Count = v.SelectFolded(policy.Names, o.Names)
		shown[schema.Name] = shown[schema.Name] || isBelow || o.Count > 0
		return !isBelow && o.Count == 0
	})
	if len(shown) == 0 {
		return
	}
	var schemas []module.Schema
	_ = json.Unmarshal(m.Modules, &schemas) // They were just encoded.
	m.Modules, _ = module.EncodeSchemas(slices.DeleteFunc(schemas, func(s module.Schema) bool {
		isShown, isOfSite := shown[s.Name]
		return isOfSite && !isShown
	}))
}

// narrowMap keeps the machines of a view, and the overlords that lead to them.
func narrowMap(v *policy.View, m *apipb.FleetMap) {
	var prune func(n *apipb.MapNode)
	prune = func(n *apipb.MapNode) {
		var names []string
		for _, below := range n.Below {
			prune(below)
			names = append(names, below.Name)
		}
		seen := slices.Sorted(slices.Values(v.Select(policy.Names, names)))
		n.Below = slices.DeleteFunc(n.Below, func(below *apipb.MapNode) bool {
			_, ok := slices.BinarySearch(seen, below.Name)
			return !ok && len(below.Below) == 0
		})
	}
	prune(m.Root)
	m.Cuts = nil
	m.Conflicts = slices.DeleteFunc(m.Conflicts, func(c *apipb.MapConflict) bool { return !v.Has(policy.Names, c.Name) })
}
