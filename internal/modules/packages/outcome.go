package packages

import (
	"context"
	"slices"
	"strings"

	"dominion/call"
)

// applyChanges returns the packages that are present after some changes.
func (v inventory) applyChanges(changes []Change) inventory {
	v = v.where(Package.present)
	for _, c := range changes {
		v = slices.DeleteFunc(v, func(p Package) bool {
			isSame := p.Name == c.Name && (c.Arch == "" || p.Arch == c.Arch)
			return isSame && plainVersion(p.Version) == plainVersion(c.From)
		})
		if c.To != "" {
			v = append(v, Package{Name: c.Name, Arch: c.Arch, Version: c.To})
		}
	}
	return v
}

// satisfies reports whether NAME or NAME=VERSION is present. As with rpm, the version may lack epoch and release.
func (v inventory) satisfies(word string) bool {
	_, wanted, _ := strings.Cut(word, "=")
	return v.named(word).where(Package.present).has(func(p Package) bool {
		return wanted == "" || strings.Contains(":"+p.Version+"-", ":"+plainVersion(wanted)+"-")
	})
}

// listRemoved returns the packages that go without getting another version.
func listRemoved(changes []Change) (names []string) {
	for _, c := range changes {
		if c.To == "" && !slices.ContainsFunc(changes, func(d Change) bool { return d.Name == c.Name && d.To != "" }) {
			names = append(names, c.Name)
		}
	}
	return names
}

// checkPlan refuses a plan that contradicts the order. The manager is not told the names that need no work, so it
// may give up one of those for another.
func (s *session) checkPlan(planned []Change) error {
	if removed := listRemoved(planned); s.noRemove && len(removed) > 0 {
		return call.Errorf(call.Failed, "this would remove %s, which no_remove=true forbids", few(removed, " "))
	}

	after := s.have.applyChanges(planned)
	for _, word := range s.wanted {
		if s.verb == "install" && s.have.satisfies(word) && !after.satisfies(word) {
			return call.Errorf(call.Failed, "%s cannot stay installed together with the other packages", word)
		}
	}
	return nil
}

// checkOutcome fails for a name that the manager has passed over without an error.
func (s *session) checkOutcome(ctx context.Context, before inventory, out Changed) error {
	have := s.have
	if s.dry {
		have = before.applyChanges(out.Changes)
	}

	var left []string
	switch {
	case s.verb == "remove":
		left = slices.DeleteFunc(slices.Clone(s.names), func(word string) bool { return !have.satisfies(word) })
	case s.verb == "upgrade" && !s.all:
		left = out.KeptBack
	case s.verb == "install":
		for _, word := range s.wanted {
			name, _, _ := strings.Cut(word, "=")
			aliases, err := findAliases(ctx, s.mgr, have.where(Package.present), []string{name})
			if err != nil {
				return err
			}
			// A plan does not say which names its packages provide.
			isProvided := len(aliases) > 0 || s.dry && out.Changed && !have.satisfies(name)
			if !isProvided && !have.satisfies(word) && !s.have.named(word).has(Package.held) {
				left = append(left, word)
			}
		}
	}
	if len(left) == 0 {
		return nil
	}
	return call.Errorf(call.Failed, "%s will not %s %s; perhaps it is locked, excluded or obsolete, or its "+
		"dependencies cannot be met", s.mgr.name(), s.verb, few(left, " "))
}

// warn adds a warning about some packages, if there are any.
func (c *Changed) warn(text string, names []string) {
	if len(names) > 0 {
		text += ": " + strings.Join(names[:min(len(names), maxHeld)], " ")
		c.Warning = strings.TrimPrefix(c.Warning+". "+text, ". ")
	}
}
