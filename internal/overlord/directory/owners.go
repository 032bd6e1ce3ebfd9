package directory

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
)

// Owners has sorted machines by the name of the sub-overlord that keeps something of theirs. Each site has its own
// store, which no overlord above can change.
type Owners map[string][]string

// FindOwners returns the sub-overlords at which some machines are enrolled. It leaves out the machines that are
// enrolled here too, and those that a view hides.
func (d *Directory) FindOwners(view *policy.View, names []string) Owners {
	owners := make(Owners)
	for _, name := range view.Select(policy.Names, nameset.Sort(slices.Clone(names))) {
		if d.IsOwn(name) {
			continue
		}
		for _, m := range d.Find(name) {
			owners.Add(path.Base(m.Via), name)
		}
	}
	return owners
}

// Add notes that a site owns something of a machine.
func (o Owners) Add(site, machine string) {
	if at, isThere := slices.BinarySearch(o[site], machine); !isThere {
		o[site] = slices.Insert(o[site], at, machine)
	}
}

// ListSites returns the sorted names of the sites.
func (o Owners) ListSites() []string { return slices.Sorted(maps.Keys(o)) }

// Describe returns a sentence for each site, which ends with a command to run there. The subject, such as "the
// certificate", is what the site owns. spell returns the command for a site's machines, quoted for a shell and without
// the program's name.
func (o Owners) Describe(subject string, spell func(machines []string) string) (sentences []string) {
	for _, site := range o.ListSites() {
		sentences = append(sentences, fmt.Sprintf("the site %s keeps %s of %s; run there: dominion %s",
			site, subject, phrase.FoldedNames(o[site]), spell(o[site])))
	}
	return sentences
}

// Refuse returns an error with the code Conflict and a line of Describe for each site, or nil if there is none.
func (o Owners) Refuse(subject string, spell func(machines []string) string) error {
	if len(o) == 0 {
		return nil
	}
	return call.Errorf(call.Conflict, "%s", strings.Join(o.Describe(subject, spell), "\n"))
}
