// Package owners words what a command leaves to sites. Each site has its own store, which no overlord above can change.
package owners

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/target"
)

// Table has sorted machines by the name of the site that keeps something of theirs. A site without machines keeps
// something of its own, such as a group.
type Table map[string][]string

// Spell returns a command for the machines of one site, quoted for a shell and without the program's name.
type Spell = func(machines []string) string

// SpellWith returns the Spell of a command that consists of a verb, the machines if there are any, and more words. The
// verb is not quoted.
func SpellWith(verb string, more ...string) Spell {
	return func(machines []string) string {
		line := verb
		if len(machines) > 0 {
			line += " " + shellword.Quote(target.Fold(machines))
		}
		for _, word := range more {
			line += " " + shellword.Quote(word)
		}
		return line
	}
}

// Add notes that a site keeps something of a machine.
func (t Table) Add(site, machine string) {
	if at, isThere := slices.BinarySearch(t[site], machine); !isThere {
		t[site] = slices.Insert(t[site], at, machine)
	}
}

// ListSites returns the sorted names of the sites.
func (t Table) ListSites() []string { return slices.Sorted(maps.Keys(t)) }

// Describe returns a sentence for each site, which ends with a command to run there. The subject, such as "the
// certificate", is what the site keeps.
func (t Table) Describe(subject string, spell Spell) (sentences []string) {
	for _, site := range t.ListSites() {
		what := subject
		if len(t[site]) > 0 {
			what += " of " + phrase.FoldedNames(t[site])
		}
		sentence := fmt.Sprintf("the site %s keeps %s; run there: dominion %s", site, what, spell(t[site]))
		sentences = append(sentences, sentence)
	}
	return sentences
}

// Refuse is the function Refuse with the sentences of Describe.
func (t Table) Refuse(subject string, spell Spell) error {
	return Refuse(t.Describe(subject, spell)...)
}

// Refuse returns an error with the code Conflict and a line for each sentence, or nil if there is none.
func Refuse(sentences ...string) error {
	if len(sentences) == 0 {
		return nil
	}
	return call.Errorf(call.Conflict, "%s", strings.Join(sentences, "\n"))
}
