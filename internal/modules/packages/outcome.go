package packages

import (
	"context"
	"errors"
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
func (s *session) checkPlan(ctx context.Context, planned []Change) error {
	removed := listRemoved(planned)
	if s.noRemove && len(removed) > 0 {
		return call.Errorf(call.Failed, "this would remove %s, which no_remove=true forbids", few(removed, " "))
	}

	after := s.have.applyChanges(planned)
	for _, word := range s.wanted {
		if s.verb == "install" && s.have.satisfies(word) && !after.satisfies(word) {
			return call.Errorf(call.Failed, "%s cannot stay installed together with the other packages", word)
		}
	}

	apt, isApt := s.mgr.(*aptManager) // dnf and zypper remove only the packages that have a successor.
	mayRemove := s.verb == "remove" || s.removeConflicts
	if !isApt || mayRemove || len(removed) == 0 {
		return nil
	}
	lost, err := apt.dropReplaced(ctx, s.task, removed, planned)
	if err != nil || len(lost) == 0 {
		return err
	}
	return call.Errorf(call.Failed, "this would remove %s; use remove_conflicts=true to allow that", few(lost, " "))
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

// addGaps makes an upgrade fail, after it has done its work, if it may have missed updates.
func (s *session) addGaps(err error) error {
	gaps := s.doubt
	if s.lacksLists() {
		gaps = joinSentences(gaps, strings.TrimSuffix(s.skipped, ".")+"; fix that, or use skip_unavailable=true")
	}

	switch {
	case gaps == "":
		return err
	case err != nil:
		return call.Errorf(call.Failed, "%s. %s", gaps, describeError(err))
	}
	return call.Errorf(call.Failed, "updates may be missing: %s", gaps)
}

// describeError returns the text of an error without its code.
func describeError(err error) string {
	if e, ok := errors.AsType[*call.Error](err); ok {
		return e.Detail
	}
	return err.Error()
}

func joinSentences(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), ". ")
}

// warn adds a warning about some packages, if there are any.
func (c *Changed) warn(text string, names []string) {
	if len(names) > 0 {
		text += ": " + strings.Join(names[:min(len(names), maxHeld)], " ")
		c.Warning = joinSentences(c.Warning, text)
	}
}
