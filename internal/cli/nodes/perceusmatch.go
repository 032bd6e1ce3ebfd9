package nodes

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/text/lazyregexp"
)

// maxPerceusNames limits the names in one range.
const maxPerceusNames = 100_000

// bracketRange matches a word with a range. It is greedy, like Perceus' own pattern.
var bracketRange = lazyregexp.New(`^(.*)\[(.+)\](.*)$`)

// mistypedRange matches two numbers with anything but a hyphen between them, such as 1..3.
var mistypedRange = lazyregexp.New(`[0-9][^0-9a-z]+[0-9]`)

// perceusMatch returns the names that words match, sorted and without duplicates, and the literal names
// that do not exist. A word is a name, a pattern with * and ?, or has one range in brackets. A range pads
// its numbers to the width of the longer bound, and the rest of that word is literal.
func perceusMatch(names, words []string) (found, missing []string, err error) {
	have := make(map[string]bool, len(names))
	for _, n := range names {
		have[n] = true
	}
	picked := make(map[string]bool)
	literal := func(name string) {
		if have[name] {
			picked[name] = true
		} else {
			missing = append(missing, name)
		}
	}
	for _, word := range words {
		word = strings.ToLower(word)
		switch m := bracketRange().FindStringSubmatch(word); {
		case m != nil:
			spelled, err := bracketNames(m[1], m[2], m[3])
			if err != nil {
				return nil, nil, err
			}
			for _, name := range spelled {
				literal(name)
			}
		case strings.ContainsAny(word, "*?"):
			pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(word))
			like, err := regexp.Compile("^(?:" + pattern + ")$")
			if err != nil {
				return nil, nil, cli.Usagef("%q is not a valid pattern", word)
			}
			for _, name := range names {
				if like.MatchString(name) {
					picked[name] = true
				}
			}
		default:
			literal(word)
		}
	}
	for name := range picked {
		found = append(found, name)
	}
	slices.Sort(found)
	return found, missing, nil
}

// bracketNames expands before[list]after. It refuses a mistyped range. Like Perceus, it ignores other items
// that are neither a number nor FIRST-LAST.
func bracketNames(before, list, after string) (names []string, err error) {
	for item := range strings.SplitSeq(list, ",") {
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		from, err1 := strconv.ParseUint(first, 10, 32)
		to, err2 := strconv.ParseUint(last, 10, 32)
		if err1 != nil || err2 != nil {
			if mistypedRange().MatchString(item) {
				return nil, cli.Usagef("%s[%s]%s: %+q is not a range; use a form such as [1-3] or [01-20]",
					before, list, after, item)
			}
			continue
		}
		digits := max(len(first), len(last))
		for ; from <= to; from++ {
			if len(names) == maxPerceusNames {
				return nil, cli.Usagef("%s[%s]%s expands to more than %d nodes", before, list, after, maxPerceusNames)
			}
			names = append(names, fmt.Sprintf("%s%0*d%s", before, digits, from, after))
		}
	}
	return names, nil
}
