package directory

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"dominion/internal/text/nameset"
)

// Claims judges names by a directory, and by what the store says of them at the moment of each call.
type Claims struct {
	*Directory
	isRetiredHere func(name string) bool
	// isPinned reports whether a name has labels, fixed groups or a maintenance here.
	isPinned func(name string) bool
}

// ReadClaims returns the Claims of a directory.
func (k *Keeper) ReadClaims(d *Directory) Claims {
	return Claims{Directory: d, isRetiredHere: k.storage.Ephemeral.IsRetired, isPinned: k.storage.IsPinned}
}

// OmitRetired returns a new list without the names for which Claims.IsRetired is true.
func (k *Keeper) OmitRetired(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), k.ReadClaims(k.Last()).IsRetired)
}

// mayClaim reports whether a machine would get its name. Two machines that both get one name are a conflict.
func (d Claims) mayClaim(m Machine) bool {
	return d.judgeClaim(m, d.accepted.find(m.Name), d.listHolders(m.Name))
}

// LeadsTo reports whether work for a name may go to a direct sub-overlord that says that it has the machine.
func (d Claims) LeadsTo(sub, name string) bool {
	places := d.Find(name)
	if len(places) == 0 { // The news of it may be on its way.
		return len(d.refused.find(name)) == 0 && d.mayClaim(Machine{Name: name, Via: sub})
	}
	return !d.Conflicts.Has(name) && slices.ContainsFunc(places, func(m Machine) bool { return m.Branch() == sub })
}

// listHolders returns the machines below sub-overlords to which the labels and groups of a name belong.
func (d *Directory) listHolders(name string) machines {
	if h, ok := d.holders[name]; ok {
		return machines{h.Machine}
	}
	places := d.accepted.find(name)
	if len(places) > 0 && places[0].Via == "" {
		return places[1:]
	}
	return places
}

// followHolders is listHolders for the next directory, whose places are given. If the holder has left, and this
// directory has its key at another place too, the machine has moved there.
func (d *Directory) followHolders(name string, next machines) machines {
	holders := d.listHolders(name)
	if len(holders) == 0 || slices.ContainsFunc(holders, next.has) {
		return holders
	}

	places := slices.Concat(d.accepted.find(name), d.refused.find(name))
	old := slices.IndexFunc(places, holders.has)
	if old < 0 {
		return holders
	}
	key := cmp.Or(places[old].Key, d.FindKey(places[old])) // A site that is lost has answered no survey.
	for _, m := range places {
		if m.Key == "" && !d.isUnproven(m) {
			m.Key = d.FindKey(m)
		}
		switch {
		case key == "" || m.Key != key || !next.has(m):
		case m.Via == "": // An own machine needs no holder.
			return nil
		default:
			return machines{m}
		}
	}
	return holders
}

// judgeClaim is the one rule for who may have a name. rivals are all places that claim the name now.
func (d Claims) judgeClaim(m Machine, rivals, holders machines) bool {
	isPermanentElsewhere := func(rival Machine) bool { return rival.Via != m.Via && !rival.IsEphemeral }
	isEphemeralHere := d.isRetiredHere(m.Name) || len(machines(d.pools[""]).find(m.Name)) > 0
	isOurs := isEphemeralHere && d.isPinned(m.Name) || !isEphemeralHere && d.own.Has(m.Name)
	isConfirmed := d.holders[m.Name].IsConfirmed && slices.ContainsFunc(holders, rivals.has)

	switch {
	case holders.has(m):
		return true
	case m.Via != "" && isOurs:
		return false
	case m.IsEphemeral && slices.ContainsFunc(rivals, isPermanentElsewhere):
		return false
	}

	// A held name passes on only if an operator confirms that, or once the keeper has stripped it for a successor.
	isHeld := len(holders) > 0 && (isConfirmed || d.isPinned(m.Name))
	return !isHeld
}

// buildNext returns the directory that follows d.
func (d Claims) buildNext(src sources, now time.Time) *Directory {
	next := &Directory{sources: src}
	claims := d
	claims.Directory = next
	claims.sortClaims(next.collectClaims(), d.Directory)
	next.holders = claims.findHolders(d.Directory, now)
	next.shared = next.accepted.findShared()
	next.Hosts = d.Hosts
	if hosts := next.ListOverlords(); d.Hosts == nil || !d.Hosts.Equal(hosts) {
		next.Hosts = &hosts
	}
	next.Names = next.accepted.selectNames(isAny)
	next.Conflicts = next.accepted.selectNames(func(m Machine) bool {
		return (m.Key != "" || m.IsEphemeral) && next.accepted.find(m.Name).haveDifferentKeys()
	})

	next.ByFile, next.Live = sync.OnceValues(next.routeByFile), sync.OnceValues(next.routeAll)
	return next
}

// collectClaims walks the tree. It sets Unheard, Awaited and sitePaths, and drops the sites that no overlord leads to.
func (d *Directory) collectClaims() (claims machines) {
	var unheard []string
	sites := make(map[string]Site)
	records := make(map[string]*Records)
	for queue := []string{""}; len(queue) > 0; queue = queue[1:] {
		via := queue[0]
		if site, ok := d.sites[via]; ok {
			sites[via] = site
			d.Awaited = d.Awaited.With(site.Awaited.List()...)
		}
		if r := d.records[via]; r != nil {
			records[via] = r
		}
		below, isKnown := d.ListClaims(via)
		if !isKnown {
			unheard = append(unheard, path.Base(via))
		}

		claims = append(claims, below...)
		for _, m := range below {
			if m.IsOverlord {
				queue = append(queue, m.Path())
				d.sitePaths = append(d.sitePaths, m.Path())
			}
		}
	}

	d.sites, d.Unheard = sites, nameset.Of(unheard...)
	d.records = records
	slices.Sort(d.sitePaths)
	slices.SortFunc(claims, compareMachines)
	return claims
}

// sortClaims sets the accepted and the refused machines. An own machine was judged when it enrolled.
func (d Claims) sortClaims(claims machines, last *Directory) {
	barred := make(map[string]bool)
	for _, m := range claims {
		if m.Via != "" && !d.judgeClaim(m, claims.find(m.Name), last.followHolders(m.Name, claims)) {
			barred[m.Path()] = true
		}
	}
	if d.accepted = claims; len(barred) == 0 {
		return
	}

	d.accepted = nil
	for _, m := range claims {
		isBarred := false
		for at := m.Path(); at != "."; at = path.Dir(at) { // A route through a refused overlord would give it the name.
			isBarred = isBarred || barred[at]
		}
		if isBarred {
			d.refused = append(d.refused, m)
		} else {
			d.accepted = append(d.accepted, m)
		}
	}
}

// findHolders returns the holders that must be remembered.
func (d Claims) findHolders(last *Directory, now time.Time) map[string]holder {
	holders := make(map[string]holder)
	for _, name := range slices.AppendSeq(last.Names.List(), maps.Keys(last.holders)) {
		before := last.followHolders(name, d.accepted)
		if len(before) == 0 {
			continue
		}

		stays := slices.IndexFunc(before, d.accepted.has)
		h := last.holders[name]
		h.Machine = before[max(stays, 0)]
		switch {
		case stays >= 0 && h.IsEphemeral:
			h.Left = time.Time{}
		case stays < 0 && h.Left.IsZero():
			h.Left = now
			h.IsConfirmed = false
		}

		isDisputed := stays >= 0 && len(d.refused.find(name)) > 0
		precedesOwn := stays >= 0 && d.own.Has(name)
		guardsPin := (isDisputed || !h.Left.IsZero()) && d.isPinned(name)
		settlesConflict := isDisputed && h.IsConfirmed
		if precedesOwn || guardsPin || settlesConflict {
			holders[name] = h
		}
	}
	return holders
}

// listSucceeded returns the names whose ephemeral holders will not return: they have a successor, or had left before a
// time.
func (d *Directory) listSucceeded(before time.Time) (names []string) {
	for name, h := range d.holders {
		if !h.IsEphemeral || h.Left.IsZero() || d.Names.Has(name) {
			continue
		}
		isSuccessor := func(m Machine) bool { return !m.isSameAs(h.Machine) && m.Branch() == h.Branch() }
		if h.Left.Before(before) || slices.ContainsFunc(d.refused.find(name), isSuccessor) {
			names = append(names, name)
		}
	}
	return nameset.Sort(names)
}
