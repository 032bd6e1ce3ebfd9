package input

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// blanks are ignored around values. Unicode's other spaces are refused by name.
const blanks = " \t\r\n"

func trim(s string) string { return strings.Trim(s, blanks) }

// refuse returns the error for a value s that is none of the wanted forms.
func refuse(s, wants string) error {
	if what := Pasted(s); what != "" {
		return fmt.Errorf("contains %s; expected %s", what, wants)
	}
	return errors.New("expected " + wants)
}

// Pasted names the first character in s that word processors, chats and web pages put in place of a plain
// one, as in "a no-break space (U+00A0)". It returns "" if there is none.
func Pasted(s string) string {
	for _, r := range s {
		var name string
		switch {
		case r < utf8.RuneSelf:
			continue
		case isDash(r):
			name = "a typographic dash"
		case r >= '\u2018' && r <= '\u201f', r == '«', r == '»':
			name = "a curly quote"
		case r == '\u00a0', r == '\u202f', r == '\u2007':
			name = "a no-break space"
		case unicode.IsSpace(r):
			name = "a typographic space"
		case unicode.Is(unicode.Cf, r):
			name = "an invisible character"
		case r == '…':
			name = "an ellipsis"
		default:
			continue
		}
		return fmt.Sprintf("%s (%U)", name, r)
	}
	return ""
}

func isDash(r rune) bool {
	return r >= '\u2010' && r <= '\u2015' || r == '\u2212' || r == '\ufe58' || r == '\ufe63' || r == '\uff0d'
}

// CheckWord refuses a word of a command line that would be an option if its dashes were plain ones.
func CheckWord(word string) error {
	option := strings.TrimLeftFunc(word, func(r rune) bool { return r == '-' || isDash(r) || unicode.Is(unicode.Cf, r) || r == '\u00a0' })
	prefix := word[:len(word)-len(option)]
	name, _, _ := strings.Cut(option, "=")
	name, _, _ = strings.Cut(name, "\u00a0") // the blank before the option's value may be pasted too
	const letters = "abcdefghijklmnopqrstuvwxyz"
	name = strings.ToLower(name)
	if Pasted(prefix) == "" || !strings.ContainsFunc(prefix, func(r rune) bool { return r == '-' || isDash(r) }) ||
		strings.IndexAny(name, letters) != 0 || strings.Trim(name, letters+digits+"-_\u2010\u2011\u2013\u2212") != "" {
		return nil
	}
	return fmt.Errorf("%.60q begins with %s; options begin with --. If it is meant as text, put -- before it", word, Pasted(prefix))
}
