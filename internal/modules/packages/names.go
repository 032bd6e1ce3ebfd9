package packages

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
)

// A provision is a further name under which an installed package is known, such as vim for vim-enhanced.
type provision struct {
	name      string
	pkg, arch string // They identify the package.
}

// parseProvisions parses lines of a package, its architecture and what it provides. dpkg lists several names on a line,
// some with a version. It keeps only the wanted names.
func parseProvisions(out string, wanted []string) (all []provision) {
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(f) != 3 {
			continue
		}
		for entry := range strings.SplitSeq(f[2], ", ") {
			if name, _, _ := strings.Cut(entry, " "); slices.Contains(wanted, name) {
				all = append(all, provision{name: name, pkg: f[0], arch: f[1]})
			}
		}
	}
	return all
}

// An alias is a word that is the name of no installed package, and yet stands for some.
type alias struct {
	packages inventory
	provided string // provided is the name that they provide. It is empty if the word is a name with a version.
}

// findAliases returns the aliases among some words, by word.
func findAliases(ctx context.Context, db database, have inventory, words []string) (map[string]alias, error) {
	aliases := make(map[string]alias)
	var open, names []string
	for _, word := range words {
		if len(have.named(word)) > 0 || strings.Contains(word, "=") {
			continue
		}
		if found := db.findVersioned(have, word); len(found) > 0 {
			aliases[word] = alias{packages: found}
			continue
		}

		name, _, _ := strings.Cut(word, ":")
		open, names = append(open, word), append(names, name)
		if withoutArch, _, ok := cutArch(name); ok {
			names = append(names, withoutArch)
		}
	}
	if len(open) == 0 {
		return aliases, nil
	}

	provisions, err := db.findProvisions(ctx, names)
	if err != nil {
		return nil, fmt.Errorf("find the packages that provide a name: %w", err)
	}
	for _, word := range open {
		for _, p := range provisions {
			providers := have.named(p.pkg + ":" + p.arch).where(Package.present)
			if means(word, p.name, p.arch) && len(providers) > 0 {
				aliases[word] = alias{packages: append(aliases[word].packages, providers...), provided: p.name}
			}
		}
	}
	return aliases, nil
}

// listNames returns the name of each of the packages once.
func (a alias) listNames() (names []string) {
	for _, p := range a.packages {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// resolveNames replaces each alias in the order by the packages that it stands for.
func (s *session) resolveNames(ctx context.Context) error {
	if err := refuseOptionsAsNames(s.names, s.have); err != nil && s.verb != "install" {
		return err
	}
	aliases, err := findAliases(ctx, s.mgr, s.have, s.names)
	if err == nil && s.verb == "install" {
		err = s.dropRealNames(ctx, aliases)
	}
	if err != nil {
		return err
	}

	var names []string
	for _, word := range s.names {
		a, isAlias := aliases[word]
		switch {
		case s.verb != "install" && s.mgr.name() == "apt" && len(s.have.named(word)) > 0:
			for _, p := range s.have.named(word) { // To apt, a bare name means only one architecture.
				names = append(names, p.Name+":"+p.Arch)
			}
		case !isAlias:
			names = append(names, word)
		case s.verb != "remove":
			names = append(names, a.listNames()...)
		case a.provided == "":
			for _, p := range a.packages { // Other versions, as of a kernel, stay.
				names = append(names, p.Name+":"+p.Arch+"="+p.Version)
			}
		case a.packages.has(func(p Package) bool { return !s.covers(p) }):
			// The provider may be quite another program, which the operator does not want to lose.
			return call.Errorf(call.Failed, "no package %q is installed; that name is only provided by %s. "+
				"Nothing was removed; to remove that package, specify its real name", word, few(a.listNames(), " and "))
		}
	}
	s.names = names
	return nil
}

// refuseOptionsAsNames catches an option without =true. An upgrade or a removal would pass over it as an absent package,
// so that a call with the word dry_run would really change the others.
func refuseOptionsAsNames(names []string, have inventory) error {
	options := []string{"dry_run", "security", "refresh", "purge", "skip_unavailable", "no_remove", "remove_conflicts"}
	for _, word := range names {
		option := strings.ReplaceAll(word, "-", "_")
		if slices.Contains(options, option) && len(have.named(word)) == 0 {
			return call.Errorf(call.Invalid, "%q is not an installed package; if you meant the option, use %s=true",
				word, option)
		}
	}
	return nil
}

// dropRealNames forgets the aliases that are also the name of a package in a repository. The manager installs that one.
func (s *session) dropRealNames(ctx context.Context, aliases map[string]alias) error {
	var names, offered []string
	for _, a := range aliases {
		if a.provided != "" {
			names = append(names, a.provided)
		}
	}
	if len(names) == 0 {
		return nil
	}

	err := retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) (err error) {
		offered, err = s.mgr.findReal(ctx, names)
		return err
	})
	maps.DeleteFunc(aliases, func(_ string, a alias) bool { return slices.Contains(offered, a.provided) })
	return err
}
