package directory

import (
	"maps"
	"path"
	"slices"

	"dominion/call"
	"dominion/internal/text/nameset"
)

// ListUnconfirmed returns the names that may need an operator's decision.
func (d *Directory) ListUnconfirmed() nameset.Set {
	replaced := d.ListDeparted().Intersect(d.Names)
	return d.refused.selectNames(isPermanent).With(d.Conflicts.List()...).With(replaced.List()...)
}

// FindConfirmable returns the machine of a name at a site, or an error if no confirmation can give it that name.
func (d Claims) FindConfirmable(name, site string) (Machine, error) {
	claims := slices.Concat(d.accepted.find(name), d.refused.find(name))
	i := slices.IndexFunc(claims, func(m Machine) bool { return m.Via != "" && path.Base(m.Via) == site })
	if i < 0 {
		return Machine{}, call.Errorf(call.NotFound, "no site named %s has reported a machine named %s; see: "+
			"dominion machines %[2]s", site, name)
	}

	m := claims[i]
	isAnother := func(other Machine) bool { return other.Via != m.Via && !m.hasKeyOf(other) }
	isOwnRival := func(other Machine) bool { return other.Via == "" && isAnother(other) }
	isRivalInBranch := func(other Machine) bool { return other.Branch() == m.Branch() && isAnother(other) }
	isSite := func(other Machine) bool { return other.Path() == m.Via }
	isLeftByEphemeral := d.holders[name].IsEphemeral || (d.isRetiredHere(name) && d.isPinned(name))

	var why string
	switch {
	case m.IsEphemeral:
		why = "it is ephemeral; rename or remove the other machine of that name"
	case isLeftByEphemeral:
		why = "the name belongs to an ephemeral machine; once that is retired, run: dominion machines remove " + name
	case slices.ContainsFunc(claims, isOwnRival):
		why = "a machine of this overlord has that name; rename or remove one of them"
	case slices.ContainsFunc(claims, isRivalInBranch):
		why = "another machine below " + m.Branch() + " has that name; rename or remove one of them"
	case !slices.ContainsFunc(d.Find(site), isSite):
		why = "the site itself is excluded; see: dominion status"
	default:
		return m, nil
	}
	return Machine{}, call.Errorf(call.Conflict, "cannot confirm %s at %s: %s", name, site, why)
}

// NeedsConfirmation reports whether a machine lacks its name, shares it, or has taken the place of one that left.
func (d *Directory) NeedsConfirmation(m Machine) bool {
	return !d.accepted.has(m) || d.Conflicts.Has(m.Name) || d.HasLeft(m.Name)
}

// hasKeyOf reports whether two places are known to lead to one machine.
func (m Machine) hasKeyOf(other Machine) bool { return m.Key != "" && m.Key == other.Key }

// Confirm gives a name, with its labels and groups, to the machine at a site. Settle stores that.
func (k *Keeper) Confirm(name, site string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.Last()
	m, err := k.ReadClaims(d).FindConfirmable(name, site)
	if err != nil {
		return err
	}

	confirmed := d.withHolder(m)
	k.publishLocked(confirmed, confirmed.sources)
	return nil
}

// withHolder returns a directory from which buildNext accepts a machine. Other routes to it stay.
func (d *Directory) withHolder(m Machine) *Directory {
	next := *d
	next.holders = maps.Collect(maps.All(d.holders))
	next.trustClaim(m)
	isSecondRoute := !d.Conflicts.Has(m.Name) && slices.ContainsFunc(d.Find(m.Name), func(other Machine) bool {
		return other.Via != m.Via && m.hasKeyOf(other)
	})
	if !isSecondRoute {
		next.holders[m.Name] = holder{Machine: m, IsConfirmed: true}
		return &next
	}

	delete(next.holders, m.Name) // All accepted places hold the name then.
	next.accepted = append(slices.Clone(d.accepted), m)
	slices.SortFunc(next.accepted, compareMachines)
	return &next
}
