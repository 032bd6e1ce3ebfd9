package python

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Repr writes a value as repr does: one line.
func Repr(v any) string {
	w := reprWriter{most: math.MaxInt}
	w.value(v)
	return string(w.b)
}

// reprWriter writes one line. It stops soon after most bytes, which is enough to tell whether a value
// fits.
type reprWriter struct {
	b    []byte
	most int
}

func (w *reprWriter) full() bool { return len(w.b) > w.most }

func (w *reprWriter) value(v any) {
	if w.full() {
		return
	}
	switch v := simple(v).(type) {
	case nil:
		w.b = append(w.b, "None"...)
	case bool:
		if v {
			w.b = append(w.b, "True"...)
		} else {
			w.b = append(w.b, "False"...)
		}
	case int64:
		w.b = strconv.AppendInt(w.b, v, 10)
	case float64:
		w.b = append(w.b, float(v)...)
	case string:
		w.text(v)
	case []byte:
		w.bytes(v)
	case []any:
		w.list('[', v, ']')
	case Tuple:
		w.list('(', v, ')')
	case map[string]any:
		w.b = append(w.b, '{')
		for i, k := range slices.Sorted(maps.Keys(v)) {
			if w.full() {
				return
			}
			w.comma(i)
			w.text(k)
			w.b = append(w.b, ": "...)
			w.value(v[k])
		}
		w.b = append(w.b, '}')
	}
}

func (w *reprWriter) comma(i int) {
	if i > 0 {
		w.b = append(w.b, ", "...)
	}
}

func (w *reprWriter) list(begin byte, list []any, end byte) {
	w.b = append(w.b, begin)
	for i, e := range list {
		if w.full() {
			return
		}
		w.comma(i)
		w.value(e)
	}
	if begin == '(' && len(list) == 1 {
		w.b = append(w.b, ',')
	}
	w.b = append(w.b, end)
}

// quote returns the quotation mark for s: ", if s contains ' but no ", and otherwise '.
func quote[T string | []byte](s T) byte {
	single := false
	for i := range len(s) {
		switch s[i] {
		case '"':
			return '\''
		case '\'':
			single = true
		}
	}
	if single {
		return '"'
	}
	return '\''
}

// ascii writes a character below 0x80, which is escaped alike in str and bytes literals.
func (w *reprWriter) ascii(c, mark byte) {
	switch {
	case c == '\\' || c == mark:
		w.b = append(w.b, '\\', c)
	case c == '\n':
		w.b = append(w.b, `\n`...)
	case c == '\r':
		w.b = append(w.b, `\r`...)
	case c == '\t':
		w.b = append(w.b, `\t`...)
	case c < ' ' || c == 0x7f:
		w.escape('x', rune(c), 2)
	default:
		w.b = append(w.b, c)
	}
}

func (w *reprWriter) escape(kind byte, r rune, digits int) {
	hex := strconv.FormatInt(int64(r), 16)
	w.b = append(w.b, '\\', kind)
	w.b = append(w.b, strings.Repeat("0", digits-len(hex))+hex...)
}

func (w *reprWriter) text(s string) {
	mark := quote(s)
	w.b = append(w.b, mark)
	for i, r := range s {
		if w.full() {
			return
		}
		switch {
		case r < utf8.RuneSelf:
			w.ascii(byte(r), mark)
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd"):
			w.escape('u', 0xdc00+rune(s[i]), 4) // Python's surrogateescape for an invalid byte
		case unicode.IsPrint(r):
			w.b = utf8.AppendRune(w.b, r)
		case r < 0x100:
			w.escape('x', r, 2)
		case r < 0x10000:
			w.escape('u', r, 4)
		default:
			w.escape('U', r, 8)
		}
	}
	w.b = append(w.b, mark)
}

func (w *reprWriter) bytes(s []byte) {
	mark := quote(s)
	w.b = append(w.b, 'b', mark)
	for _, c := range s {
		if w.full() {
			return
		}
		if c < utf8.RuneSelf {
			w.ascii(c, mark)
		} else {
			w.escape('x', rune(c), 2)
		}
	}
	w.b = append(w.b, mark)
}

// float returns the shortest digits that round-trip, with an exponent where Python uses one.
func float(v float64) string {
	switch {
	case math.IsNaN(v):
		return "nan"
	case math.IsInf(v, 1):
		return "inf"
	case math.IsInf(v, -1):
		return "-inf"
	}
	if a := math.Abs(v); a != 0 && (a < 1e-4 || a >= 1e16) {
		return strconv.FormatFloat(v, 'e', -1, 64)
	}
	s := strconv.FormatFloat(v, 'f', -1, 64)
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}
