package guess

import (
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
)

var placeholder = lazyregexp.New(`\b[A-Z]{2,}\b`)

// fillOneValue is fillValues for a guess whose order of values is not known.
func fillOneValue(advice string, values []string) string {
	if len(values) != 1 {
		return advice
	}
	return fillValues(advice, values)
}

// fillValues puts values in the place of a command's placeholders, if there is a plain value for each.
func fillValues(advice string, values []string) string {
	if isSentence(advice) || len(placeholder().FindAllString(advice, -1)) != len(values) ||
		slices.ContainsFunc(values, isOption) {
		return advice
	}

	return placeholder().ReplaceAllStringFunc(advice, func(string) string {
		value := values[0]
		values = values[1:]
		return shellword.Quote(value)
	})
}

// keepDryRun adds --dry-run to advice for an order if words ask for a dry run, in the way of any tool.
func keepDryRun(advice string, words []string) string {
	asksDryRun := func(word string) bool {
		return slices.Contains([]string{"--check", "--dry-run", "--noop", "test=true"}, strings.ToLower(word)) ||
			word == "-C"
	}
	command, _, _ := strings.Cut(advice, " ")
	if !slices.Contains([]string{"call", "run", "copy", "script"}, command) || !slices.ContainsFunc(words, asksDryRun) {
		return advice
	}

	if flags, rest, found := strings.Cut(advice, " -- "); found {
		return flags + " --dry-run -- " + rest
	}
	return advice + " --dry-run"
}

// isOption reports whether a word is a flag, or a keyword argument such as Salt's test=True.
func isOption(word string) bool {
	first, _, _ := strings.Cut(word, " ")
	return word == "" || word[0] == '-' || strings.Contains(first, "=")
}
