package document

import (
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/target"
)

// treeCount collects the machines of a whole tree.
type treeCount struct {
	all, connected, unreachable int

	away, cloned, refusing []string
	versions               map[string][]string
}

// add counts machines of one class. It ignores the folded names in the class.
func (c *treeCount) add(class *apipb.MachineClass, names ...string) {
	c.all += len(names)
	switch {
	case class.Connected:
		c.connected += len(names)
	case class.Unreachable:
		c.unreachable += len(names)
	case !class.InMaintenance && !class.Ephemeral:
		c.away = append(c.away, names...)
	}

	if class.Cloned {
		c.cloned = append(c.cloned, names...)
	}
	if class.Refusing {
		c.refusing = append(c.refusing, names...)
	}
	if v := class.AgentVersion; v != "" { // They have never connected otherwise.
		c.versions[v] = append(c.versions[v], names...)
	}
}

// CountTree replaces the numbers of the overlord's own machines by those of the whole tree.
func (d *Status) CountTree(r *apipb.TreeMinionsResponse) {
	count := &treeCount{versions: make(map[string][]string)}
	for _, row := range r.GetMinions() {
		m := row.GetMinion()
		count.add(&apipb.MachineClass{
			Connected: m.GetConnected(), Unreachable: row.GetUnreachable(), InMaintenance: m.GetMaintenance() != nil,
			Cloned: m.GetCloned(), Refusing: row.GetRefusing(), AgentVersion: m.GetAgentVersion(), Ephemeral: m.GetEphemeral(),
		}, m.GetName())
	}
	d.setTree(r.GetSummary(), count)
}

// CountCensus is CountTree without a row for each machine. If the census is nil or cannot be expanded, it changes
// nothing and returns false.
func (d *Status) CountCensus(census *apipb.Census) bool {
	if census == nil {
		return false
	}

	count := &treeCount{versions: make(map[string][]string)}
	for _, class := range census.GetClasses() {
		names, err := target.Unfold(class.GetNames())
		if err != nil || count.all+len(names) > call.MaxMachines {
			return false
		}
		count.add(class, names...)
	}
	d.setTree(census.GetSummary(), count)
	return true
}

func (d *Status) setTree(s *apipb.TreeSummary, c *treeCount) {
	d.Tree = &Tree{
		Below: s.GetBelow(), Missing: s.GetMissing(), Conflicts: s.GetConflicts(), Unreachable: uint64(c.unreachable),
		Overlords: make([]SubOverlord, len(s.GetOverlords())),
	}
	for i, o := range s.GetOverlords() {
		d.Tree.Overlords[i] = SubOverlord{o.GetPath(), o.GetMachines(), o.GetConnected(), o.GetProblem(), o.GetBrief()}
	}

	slices.Sort(c.away)
	d.Minions, d.Connected = uint64(c.all), uint64(c.connected)
	d.Away, d.AwayNames = uint64(len(c.away)), target.Fold(c.away[:min(len(c.away), MaxAwayNames)])
	d.Cloned, d.Refusals = target.Fold(c.cloned), Refusals{uint64(len(c.refusing)), target.Fold(c.refusing)}
	d.Versions = sortVersions(c.versions)
}
