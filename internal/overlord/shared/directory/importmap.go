package directory

import (
	"maps"
	"slices"

	"dominion/internal/text/nameset"
)

// With an older store, the map's file had a say in which machines exist and who owns a name. Load moves those decisions
// into the record, once.

// importSites returns the stored sites, and the file's word for each one that has never answered.
func importSites(stored map[string]Site, file *Routes) map[string]Site {
	sites := make(map[string]Site)
	for at, node := range file.Map.All() {
		if len(node.Below) == 0 {
			continue
		}

		var names, subs []string
		keys := make(map[string]string)
		for _, n := range node.Below {
			names = append(names, n.Name)
			if n.Overlord || len(n.Below) > 0 {
				subs = append(subs, n.Name)
			}
			if file.Barred.Has(n.Name) { // Any other machine may have moved, and got a new key.
				keys[n.Name] = n.Fingerprint
			}
		}
		via := at.String()
		sites[via] = Site{Via: via, Machines: nameset.Of(names...), Subs: nameset.Of(subs...), Keys: keys}
	}
	maps.Copy(sites, stored)
	return sites
}

// importHolders returns the holders with which each disputed name stays where the file has it.
func (d *Directory) importHolders() map[string]holder {
	holders := maps.Collect(maps.All(d.holders))
	for _, name := range d.refused.selectNames(isAny).With(d.Conflicts.List()...).List() {
		claims := slices.Concat(d.accepted.find(name), d.refused.find(name))
		mapped := slices.DeleteFunc(slices.Clone(claims), func(m Machine) bool { return !d.isMapped(m) })
		old, isHeld := holders[name]
		holderStays := isHeld && claims.has(old.Machine)
		isInOneBranch := len(mapped) > 0 && mapped[0].Branch() == mapped[len(mapped)-1].Branch()

		switch {
		case old.IsEphemeral:
		case !holderStays && isInOneBranch:
			holders[name] = holder{Machine: mapped[0], Left: old.Left, IsConfirmed: true}
		case len(mapped) == len(claims): // Without a holder, every place counts.
			delete(holders, name)
		}
	}
	return holders
}

// isMapped reports whether the file has the name of a permanent machine below a sub-overlord in the same branch.
func (d *Directory) isMapped(m Machine) bool {
	return !m.IsEphemeral && m.Via != "" && leadsThrough(d.File.Index, m)
}
