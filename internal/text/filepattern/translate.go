// Package filepattern matches paths against the patterns that people know from rsync and from the shell.
//
// Patterns become regular expressions, so no pattern makes a match slow. Libraries for globs give ** and braces other
// meanings than rsync does, and with copy --delete each difference would delete a file.
package filepattern

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// MaxLength limits a pattern, in bytes.
const MaxLength = 4096

// ErrPattern is wrapped by every error about a pattern.
var ErrPattern = errors.New("bad pattern")

const wildcards = "*?["

func hasWildcards(text string) bool { return strings.ContainsAny(text, wildcards) }

func wrap(pattern string, err error) error {
	return fmt.Errorf("%w %.200q: %v", ErrPattern, pattern, err)
}

// checkNames refuses a relative pattern that no path can match.
func checkNames(pattern string) error {
	if len(pattern) > MaxLength || !utf8.ValidString(pattern) || strings.ContainsRune(pattern, 0) {
		return fmt.Errorf("it must be UTF-8 text of at most %d bytes; use ? to match a byte that is not UTF-8",
			MaxLength)
	}
	if pattern == "" {
		return errors.New("it contains no file name")
	}
	for name := range strings.SplitSeq(pattern, "/") {
		if name == "" || name == "." || name == ".." {
			return errors.New("a pattern cannot contain ./, ../ or //; begin it with / to match from the top directory")
		}
	}
	return nil
}

// translate returns the regular expression for a pattern with wildcards. Only ** matches a slash.
func translate(pattern string) (string, error) {
	var out strings.Builder
	for rest := pattern; rest != ""; {
		var part string
		var err error
		switch {
		case strings.HasPrefix(rest, "**"):
			part, rest = ".*", strings.TrimLeft(rest, "*")
		case rest[0] == '*':
			part, rest = "[^/]*", rest[1:]
		case rest[0] == '?':
			part, rest = "[^/]", rest[1:]
		case rest[0] == '[':
			part, rest, err = translateClass(rest[1:])
		default:
			var c rune
			c, rest, err = cutCharacter(rest)
			part = regexp.QuoteMeta(string(c))
		}
		if err != nil {
			return "", err
		}
		out.WriteString(part)
	}
	return out.String(), nil
}

// cutCharacter reads one character of a text that is not empty. A backslash quotes it.
func cutCharacter(text string) (c rune, rest string, err error) {
	if text = strings.TrimPrefix(text, `\`); text == "" {
		return 0, "", errors.New("it ends with a backslash")
	}
	c, size := utf8.DecodeRuneInString(text)
	return c, text[size:], nil
}

// namedClasses has the classes of POSIX, as pairs of a first and a last character.
var namedClasses = map[string]string{
	"alnum": "09AZaz", "alpha": "AZaz", "blank": "\t\t  ", "cntrl": "\x00\x1f\x7f\x7f", "digit": "09", "graph": "!~",
	"lower": "az", "print": " ~", "punct": "!/:@[`{~", "space": "\t\r  ", "upper": "AZ", "xdigit": "09AFaf",
}

// translateClass reads what follows an opening bracket. No class matches a slash.
func translateClass(text string) (class, rest string, err error) {
	opening := "["
	if strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^") {
		opening, text = "[^/", text[1:]
	}

	var ranges []rune
	for len(ranges) == 0 || !strings.HasPrefix(text, "]") {
		var more []rune
		if more, text, err = cutRanges(text); err != nil {
			return "", "", err
		}
		ranges = append(ranges, more...)
	}

	var out strings.Builder
	for i := 0; i < len(ranges); i += 2 {
		first, last := ranges[i], ranges[i+1]
		if first < '/' {
			fmt.Fprintf(&out, `\x{%x}-\x{%x}`, first, min(last, '/'-1))
		}
		if last > '/' {
			fmt.Fprintf(&out, `\x{%x}-\x{%x}`, max(first, '/'+1), last)
		}
	}
	return opening + out.String() + "]", text[1:], nil
}

// cutRanges reads one member of a class, and returns the first and last character of each of its ranges.
func cutRanges(text string) (ranges []rune, rest string, err error) {
	if text == "" {
		return nil, "", errors.New(`a [ is not closed by ]; use \[ for a literal bracket`)
	}
	inner, rest, isClosed := strings.Cut(text, "]")
	if isClosed && len(inner) > 2 && strings.HasPrefix(inner, "[:") && strings.HasSuffix(inner, ":") {
		pairs, known := namedClasses[inner[2:len(inner)-1]]
		if !known {
			return nil, "", fmt.Errorf("unknown character class %.20s]", inner)
		}
		return []rune(pairs), rest, nil
	}

	first, rest, err := cutCharacter(text)
	last := first
	if len(rest) > 1 && rest[0] == '-' && rest[1] != ']' {
		last, rest, err = cutCharacter(rest[1:])
	}
	switch {
	case err != nil:
		return nil, "", err
	case first == '/' || last == '/':
		return nil, "", errors.New("a character class cannot match a slash")
	case first > last:
		return nil, "", errors.New("a character range is in reverse order")
	}
	return []rune{first, last}, rest, nil
}
