package mistake

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// maxExplained is how many exclusions get a message of their own.
const maxExplained = 5

// Lookup resolves a target among the machines that an exclusion may name.
type Lookup func(ctx context.Context, expr string) (target.Result, error)

// CheckTarget reports a target or exclusion that probably means other machines than its author thinks. It needs at
// least one lookup, and returns the parts of the exclusions that match no machine, unless the same command has checked
// them before.
func CheckTarget(ctx context.Context, expr, exclude string, lookups ...Lookup) (idle []string, _ error) {
	if !IsCollected(ctx) {
		return nil, nil
	}
	find := func(expr string) (names []string) {
		for _, lookup := range lookups {
			found, _ := lookup(ctx, expr) // A term without machines is no mistake.
			names = append(names, found.Names...)
		}
		slices.Sort(names)
		return names
	}
	checkGrammar(ctx, find, expr, exclude)
	return checkExclusions(ctx, expr, exclude, lookups)
}

// checkExclusions reports each part of exclude, and each part of expr after a "!", that matches no machine. A name is a
// likely mistake. A pattern may be meant for machines that come later, so it is one only if it looks like a typo.
// It asks the lookups in turn, until all parts have matched.
func checkExclusions(ctx context.Context, expr, exclude string, lookups []Lookup) (idle []string, _ error) {
	c := findCollector(ctx)
	if exclude == "" && !strings.Contains(expr, "!") {
		return nil, nil
	}
	included, excluded := splitTarget(expr)
	left, spared := splitTarget(exclude)
	terms := c.takeUnchecked(parseTerms(slices.Concat(excluded, left, spared)))

	for i, lookup := range lookups {
		if len(terms) == 0 {
			break
		}
		found, err := lookup(ctx, strings.Join(listTexts(terms), ","))
		switch code := call.CodeOf(err); {
		case err == nil || i > 0: // The later lookups ask for a map or a tree, which need not exist.
		case code == call.Invalid || code == call.Denied: // The command itself says so, if that concerns it.
			return nil, nil
		default:
			return nil, fmt.Errorf("check the excluded names: %w", err)
		}
		terms = dropMatching(terms, found.Names)
	}
	if len(terms) == 0 {
		return nil, nil
	}

	// People exclude a retired machine that a range or group still has.
	var candidates []string
	for _, lookup := range lookups {
		found, _ := lookup(ctx, strings.Join(included, ",")) // The command reports what is wrong with its target.
		terms, candidates = dropMatching(terms, found.Unknown), append(candidates, found.Names...)
	}
	explainIdle(ctx, terms, candidates, lookups[0])
	return listTexts(terms), nil
}

// TrustExclusion keeps CheckTarget from reporting an exclusion that the program has added, and nobody has typed.
func TrustExclusion(ctx context.Context, exclude string) {
	if c := findCollector(ctx); c != nil {
		left, _ := splitTarget(exclude)
		c.takeUnchecked(parseTerms(left))
	}
}

func (c *Collector) takeUnchecked(terms []term) []term {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.checked == nil {
		c.checked = make(map[string]bool)
	}
	return slices.DeleteFunc(terms, func(t term) bool {
		wasChecked := c.checked[t.text]
		c.checked[t.text] = true
		return wasChecked
	})
}

// explainIdle reports the terms that exclude nothing. candidates are the machines that they may have been meant for.
func explainIdle(ctx context.Context, terms []term, candidates []string, lookup Lookup) {
	var names, patterns []string
	for _, t := range terms {
		if !strings.ContainsAny(t.text, "*?") {
			names = append(names, t.text)
		} else if meant := findNearMatch(strings.ToLower(t.text), candidates); meant != "" {
			Report(ctx, fmt.Sprintf("no machine matches %q, so that excludes nothing; did you mean machines such as %s?",
				t.text, meant))
		} else {
			patterns = append(patterns, t.text)
		}
	}

	for _, name := range names[:min(len(names), maxExplained)] {
		fix := "correct the name, or remove it"
		if meant := guessMeant(ctx, strings.ToLower(name), candidates, lookup); meant != "" {
			fix = "did you mean " + meant + "?"
		}
		Report(ctx, fmt.Sprintf("no machine is named %q, so that excludes nothing; %s", name, fix))
	}
	if more := len(names) - maxExplained; more > 0 {
		Report(ctx, fmt.Sprintf("the same is true of %s, such as %q; correct the list",
			phrase.Plural(more, "more excluded name"), names[maxExplained]))
	}
	if len(patterns) > 0 {
		Note(ctx, fmt.Sprintf("no machine matches %.200q, so that excludes nothing", strings.Join(patterns, ",")))
	}
}

// patternWord matches the letters of a pattern, and its ranges, whose letters must stay.
var patternWord = lazyregexp.New(`\[[^\]]*\]|[a-z]+`)

// findNearMatch returns a machine that a pattern would match without one slip in its letters, or "". Short words and
// last letters differ on purpose, as in db and lb or prod and proxy, so only a swap counts there.
func findNearMatch(pattern string, candidates []string) string {
	const longWord = 4
	var variants []string
	for _, span := range patternWord().FindAllStringIndex(pattern, maxExplained) {
		for i := span[0]; i+1 < span[1] && pattern[span[0]] != '['; i++ {
			before, letter, next, after := pattern[:i], pattern[i:i+1], pattern[i+1:i+2], pattern[i+2:]
			variants = append(variants, before+next+letter+after)
			if span[1]-span[0] >= longWord && i > span[0] {
				variants = append(variants, before+next+after, before+"?"+next+after, before+"?"+letter+next+after)
			}
		}
	}

	for _, variant := range variants {
		if glob, err := target.Glob(variant); err == nil {
			if at := slices.IndexFunc(candidates, glob.Match); at >= 0 {
				return candidates[at]
			}
		}
	}
	return ""
}

// guessMeant returns the group or machine that an unknown name probably stands for, or "".
func guessMeant(ctx context.Context, name string, candidates []string, lookup Lookup) string {
	if group, err := lookup(ctx, "@"+name); err == nil && len(group.Names) > 0 {
		return "@" + name
	}

	host, _, _ := strings.Cut(name, ".")
	for _, candidate := range candidates {
		if short, _, _ := strings.Cut(candidate, "."); short == name || candidate == host {
			return candidate
		}
	}
	if near := input.Nearest(name, candidates); len(near) > 0 {
		return near[0]
	}
	return ""
}
