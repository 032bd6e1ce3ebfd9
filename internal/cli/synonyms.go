package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli/guess"
)

// The verbs of one list mean the same. A noun that has one of them as a subcommand accepts all.
var synonyms = [][]string{
	{"list", "ls"},
	{"show", "get", "info", "describe", "inspect"},
	{"add", "create", "new"},
	{"remove", "delete", "rm", "del"},
	{"rename", "mv"},
}

// changeVerbs only lead to a suggestion of set, which may replace more than the user has named.
var changeVerbs = []string{"update", "edit", "change", "modify"}

// acceptSynonyms lets the nouns below parent take the usual synonyms of their verbs.
//
// If a command takes a name as well as subcommands, a released command line may have a synonym as that name. So there
// the synonym counts only if words has an argument after it.
func acceptSynonyms(parent *cobra.Command, words []string) {
	for _, noun := range parent.Commands() {
		if noun.Hidden { // Perceus has its own verbs.
			continue
		}

		acceptSynonyms(noun, words)
		for _, verbs := range synonyms {
			owners := slices.DeleteFunc(slices.Clone(noun.Commands()), func(c *cobra.Command) bool {
				return !slices.ContainsFunc(verbs, func(verb string) bool { return isNamed(c, verb) })
			})
			if len(owners) != 1 {
				continue
			}

			for _, verb := range verbs {
				if !isNamed(owners[0], verb) && (!takesArguments(noun) || precedesArgument(verb, words)) {
					owners[0].Aliases = append(owners[0].Aliases, verb)
				}
			}
		}
	}
}

func isNamed(cmd *cobra.Command, word string) bool { return cmd.Name() == word || cmd.HasAlias(word) }

func takesArguments(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " ") }

func precedesArgument(verb string, words []string) bool {
	at := slices.Index(words, verb)
	return at >= 0 && at+1 < len(words) && !strings.HasPrefix(words[at+1], "-")
}

// expandPlural turns "jobs" into "job list", and "jobs show" into "job show". It returns other words unchanged.
func expandPlural(root *cobra.Command, words []string) []string {
	at := skipGlobalFlags(words)
	if at == len(words) || words[at] == "alerts" { // An empty list of destinations would look like "no problems".
		return words
	}
	if known, _ := subcommand(root, words[at:at+1]); known != root {
		return words
	}
	singular := strings.TrimSuffix(words[at], "s")
	list, rest := subcommand(root, []string{singular, "list"})
	if len(rest) > 0 {
		return words
	}

	expanded := []string{singular}
	if !beginsWithSubcommand(list.Parent(), words[at+1:]) {
		expanded = append(expanded, "list")
	}
	return slices.Concat(words[:at], expanded, words[at+1:])
}

// beginsWithSubcommand reports whether words begin with a subcommand of noun, or with a guess at one.
func beginsWithSubcommand(noun *cobra.Command, words []string) bool {
	if verb, _ := subcommand(noun, words); verb != noun {
		return true
	}
	return len(words) > 0 && !takesArguments(noun) && guess.Subcommand(noun.Name(), words) != ""
}

// skipGlobalFlags returns the index of the first word that is neither a global flag nor its value, or len(words).
func skipGlobalFlags(words []string) (at int) {
	for at < len(words) {
		flag, _, hasValue := strings.Cut(words[at], "=")
		switch {
		case !slices.Contains([]string{"--state", "--overlord", "--context", "--output", "-o"}, flag):
			return at
		case hasValue:
			at++
		default:
			at += 2
		}
	}
	return len(words)
}

// findSynonyms returns the subcommands that a guessed word may mean, although it is none of their names.
func findSynonyms(parent *cobra.Command, word string) (names []string) {
	word = strings.ToLower(word)
	for _, c := range parent.Commands() {
		isChange := c.Name() == "set" && slices.Contains(changeVerbs, word)
		if c.IsAvailableCommand() && (isChange || isNamed(c, word) || slices.Contains(c.SuggestFor, word)) {
			names = append(names, c.Name())
		}
	}
	return names
}

// WantsNew reports whether a command that replaces was called by a verb that promises not to, such as create.
func WantsNew(cmd *cobra.Command) bool {
	return slices.Contains([]string{"add", "create", "new"}, cmd.CalledAs())
}

// KeepNamed returns the rows that have the name in words, or all rows if words is empty. It gives a list the verb show.
// noun is the command whose list this is.
func KeepNamed[T any](noun string, rows []T, words []string, nameOf func(T) string) ([]T, error) {
	if len(words) == 0 {
		return rows, nil
	}

	rows = slices.DeleteFunc(rows, func(row T) bool { return !strings.EqualFold(nameOf(row), words[0]) })
	if len(rows) == 0 {
		return nil, fmt.Errorf("%q not found; see: dominion %s list", words[0], noun)
	}
	return rows, nil
}
