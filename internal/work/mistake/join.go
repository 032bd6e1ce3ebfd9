package mistake

import (
	"strings"

	"dominion/internal/text/shellword"
)

// JoinForShell returns the line that makes a shell do what some words were meant to do. Their own quotes are gone, so
// isClear is false if a word could be meant as text or as syntax, like the pattern in: find -name *.log.
func JoinForShell(argv []string) (line string, isClear bool) {
	var words []string
	start := 0 // The current command begins here.
	for at, word := range argv {
		isSyntax := isMeantAsSyntax(argv[start:], at-start)
		isOperator := isSyntax && operator().MatchString(word)
		switch {
		case isOperator, isSyntax && !strings.ContainsAny(word, " \t\n'\"\\|&;<>"):
		case strings.ContainsAny(word, "*?[{~$`|&;<>()\\"), at == start && isSyntax:
			return "", false
		default:
			word = shellword.Quote(word)
		}

		words = append(words, word)
		if isOperator && !strings.ContainsAny(word, "<>") {
			start = at + 1
		}
	}
	return strings.Join(words, " "), true
}

// isMeantAsSyntax reports whether a word of a command is useless without a shell.
func isMeantAsSyntax(argv []string, at int) bool {
	if at == 0 {
		return IsCommandLine(argv[0])
	}
	programAt := findWrappedProgram(argv)
	hasBraces := at > programAt && isAmong(argv[programAt], takeFiles) && braceExpansion().MatchString(argv[at])
	return hasBraces || findArgumentSyntax(argv, programAt, at) != ""
}
