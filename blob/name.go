package blob

import (
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"
)

// EscapeName makes a file name safe for JSON. A name in UTF-8 stays as it is. In any other name, each
// invalid byte and each percent sign becomes %XX, and escaped is true.
func EscapeName(name string) (text string, escaped bool) {
	if utf8.ValidString(name) {
		return name, false
	}
	var b strings.Builder
	for len(name) > 0 {
		r, n := utf8.DecodeRuneInString(name)
		if r == '%' || r == utf8.RuneError && n == 1 {
			fmt.Fprintf(&b, "%%%02X", name[0])
		} else {
			b.WriteString(name[:n])
		}
		name = name[n:]
	}
	return b.String(), true
}

// UnescapeName is the inverse of EscapeName. It refuses every other spelling, so an escape
// cannot hide a slash or a dot from a policy or from the reader of an audit log.
func UnescapeName(text string, escaped bool) (string, error) {
	if !escaped {
		return text, nil
	}
	name, err := url.PathUnescape(text)
	if again, needed := EscapeName(name); err != nil || !needed || again != text {
		return "", fmt.Errorf("%.100q is not a correctly escaped non-UTF-8 file name", text)
	}
	return name, nil
}
