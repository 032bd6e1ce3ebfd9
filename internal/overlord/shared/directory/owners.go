package directory

import (
	"path"
	"slices"

	"dominion/internal/text/nameset"
	"dominion/internal/text/owners"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

// FindOwners returns the sub-overlords at which some machines are enrolled. It leaves out the machines that are
// enrolled here too, and those that a view hides.
func (d *Directory) FindOwners(view *policy.View, names []string) owners.Table {
	table := make(owners.Table)
	for _, name := range view.Select(policy.Names, nameset.Sort(slices.Clone(names))) {
		if d.IsOwn(name) {
			continue
		}
		for _, m := range d.Find(name) {
			table.Add(path.Base(m.Via), name)
		}
	}
	return table
}

// FindEntries returns the sub-overlords whose records of some machines have an entry, such as a label.
func (d *Directory) FindEntries(names []string, hasEntry func(session.Marks) bool) owners.Table {
	table := make(owners.Table)
	routes := make(map[string]Words)
	for _, name := range names {
		for _, m := range d.Find(name) {
			if routes[m.Via] == nil {
				routes[m.Via] = d.ListWords(m.Via)
			}
			for _, w := range routes[m.Via] {
				if record, _ := w.FindRecord(name); hasEntry(record.ToMarks(w.Site)) {
					table.Add(w.Site, name)
				}
			}
		}
	}
	return table
}
