// Package shellword writes words for a POSIX shell: in scripts, and in commands that people paste.
package shellword

import (
	"strings"

	"dominion/internal/text/lazyregexp"
)

var plainWord = lazyregexp.New(`^[A-Za-z0-9_:./-]+$`)

// Quote returns a word for the shell, in quotes if it needs them.
func Quote(word string) string {
	if plainWord().MatchString(word) {
		return word
	}
	return Enclose(word)
}

// Enclose returns a word for the shell, always in quotes.
func Enclose(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
