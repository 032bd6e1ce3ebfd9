package ui

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const hexDigits = "0123456789abcdef"

// EscapeText makes untrusted text safe to show. Control characters, terminal escapes, characters that
// reorder or hide text, and invalid UTF-8 become visible escapes (\x1b, \u202e, \xff). Line ends and tabs
// stay.
func EscapeText(s string) string {
	if countPlain(s) == len(s) {
		return s
	}
	return string(AppendEscaped(nil, []byte(s), "\n\t"))
}

// EscapeLine is EscapeText for text that must stay on one line: it also escapes line ends and tabs.
func EscapeLine(s string) string { return string(AppendEscaped(nil, []byte(s), "")) }

// AppendEscaped appends b to dst, escaped; the bytes in keep stay as they are.
func AppendEscaped(dst, b []byte, keep string) []byte {
	for len(b) > 0 {
		if n := countPlain(b); n > 0 {
			dst = append(dst, b[:n]...)
			b = b[n:]
			continue
		}
		r, n := utf8.DecodeRune(b)
		switch {
		case r == utf8.RuneError && n == 1:
			dst = append(dst, '\\', 'x', hexDigits[b[0]>>4], hexDigits[b[0]&15])
		case r < utf8.RuneSelf && strings.IndexByte(keep, b[0]) >= 0, IsVisible(r):
			dst = append(dst, b[:n]...)
		case r == '\n':
			dst = append(dst, '\\', 'n')
		case r == '\r':
			dst = append(dst, '\\', 'r')
		case r == '\t':
			dst = append(dst, '\\', 't')
		case r < utf8.RuneSelf:
			dst = append(dst, '\\', 'x', hexDigits[r>>4], hexDigits[r&15])
		case r <= 0xffff:
			dst = append(dst, '\\', 'u')
			dst = appendHex(dst, r, 4)
		default:
			dst = append(dst, '\\', 'U')
			dst = appendHex(dst, r, 8)
		}
		b = b[n:]
	}
	return dst
}

// countPlain returns how many bytes of printable ASCII b begins with.
func countPlain[T string | []byte](b T) (n int) {
	for n < len(b) && b[n] >= ' ' && b[n] <= '~' {
		n++
	}
	return n
}

// IsVisible reports whether r is a letter, mark, digit, punctuation, symbol or space. None of these moves,
// hides or reorders text on a terminal.
func IsVisible(r rune) bool { return unicode.IsPrint(r) || unicode.Is(unicode.Zs, r) }

func appendHex(dst []byte, r rune, digits int) []byte {
	for i := digits - 1; i >= 0; i-- {
		dst = append(dst, hexDigits[r>>(4*i)&15])
	}
	return dst
}

// EscapeJSON makes valid JSON safe to show without changing its meaning. Characters that a terminal could
// act on become \u escapes. Invalid UTF-8 becomes \ufffd, as in any JSON reader.
func EscapeJSON(b []byte) []byte {
	dst := make([]byte, 0, len(b))
	for len(b) > 0 {
		if n := countPlain(b); n > 0 {
			dst = append(dst, b[:n]...)
			b = b[n:]
			continue
		}
		r, n := utf8.DecodeRune(b)
		switch {
		case r == utf8.RuneError && n == 1:
			dst = append(dst, `\ufffd`...)
		case IsVisible(r), r == '\n', r == '\t', r == '\r': // valid JSON has raw controls only outside strings
			dst = append(dst, b[:n]...)
		case r <= 0xffff:
			dst = append(dst, '\\', 'u')
			dst = appendHex(dst, r, 4)
		default:
			r -= 0x10000
			dst = append(dst, '\\', 'u')
			dst = appendHex(dst, 0xd800+r>>10, 4)
			dst = append(dst, '\\', 'u')
			dst = appendHex(dst, 0xdc00+r&0x3ff, 4)
		}
		b = b[n:]
	}
	return dst
}

// TextLines returns the escaped lines of s. It ignores a final line end; "" gives one empty line.
func TextLines(s string) []string {
	return strings.Split(EscapeText(strings.TrimSuffix(s, "\n")), "\n")
}

// Shorten returns at most width characters of a text.
func Shorten(s string, width int) string {
	if utf8.RuneCountInString(s) <= width {
		return s
	}
	r := []rune(s)
	return string(r[:max(width-1, 0)]) + "…"
}
