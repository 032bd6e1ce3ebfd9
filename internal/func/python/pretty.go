package python

import (
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const columns = 80 // pprint's default width

// Pretty lays out a value as pprint.pformat does: on one line if it fits into 80 columns, and otherwise
// one element a line. Long strings are split at blanks into adjacent literals.
//
// Python indents to the end of a key, however long that is. Where this would produce many megabytes of
// blanks, elements stay on one line.
func Pretty(v any) string {
	p := layout{}
	p.value(v, 0, 0, 0)
	return p.b.String()
}

type layout struct {
	b      strings.Builder
	blanks int // bytes of indentation in b
}

// Indentation stops once it exceeds both maxBlanks bytes and blanksRatio times the content.
const (
	maxBlanks   = 16 << 20
	blanksRatio = 32
)

// line returns a value on one line, and whether that fits into most characters.
func line(v any, most int) (string, bool) {
	if most < 0 {
		return "", false
	}
	w := reprWriter{most: most * utf8.UTFMax}
	w.value(v)
	return string(w.b), !w.full() && utf8.RuneCount(w.b) <= most
}

// value writes v from column indent. closing is the number of characters that must follow on its last
// line, and depth its nesting level.
func (p *layout) value(v any, indent, closing, depth int) {
	if s, fits := line(v, columns-indent-closing); fits {
		p.b.WriteString(s)
		return
	}
	switch v := simple(v).(type) {
	case map[string]any:
		p.dict(v, indent, closing, depth)
	case []any:
		p.list("[", v, "]", indent, closing, depth)
	case Tuple:
		end := ")"
		if len(v) == 1 {
			end = ",)"
		}
		p.list("(", v, end, indent, closing, depth)
	case string:
		p.pieces(depth == 0, indent, closing, func(indent, closing int) []string { return cutText(v, columns-indent, closing) })
	case []byte:
		p.bytes(v, indent, closing, depth)
	default:
		p.b.WriteString(Repr(v))
	}
}

// next begins a line.
func (p *layout) next(indent int) {
	if n := p.blanks + indent; n > maxBlanks && n > blanksRatio*(p.b.Len()-p.blanks) {
		p.b.WriteByte(' ')
		return
	}
	p.b.WriteString("\n" + strings.Repeat(" ", indent))
	p.blanks += indent
}

func (p *layout) dict(v map[string]any, indent, closing, depth int) {
	p.b.WriteByte('{')
	indent++
	for i, k := range slices.Sorted(maps.Keys(v)) {
		if i > 0 {
			p.b.WriteByte(',')
			p.next(indent)
		}
		key := Repr(k)
		p.b.WriteString(key + ": ")
		after := 1
		if i == len(v)-1 {
			after = closing + 1
		}
		p.value(v[k], indent+utf8.RuneCountInString(key)+2, after, depth+1)
	}
	p.b.WriteByte('}')
}

func (p *layout) list(begin string, v []any, end string, indent, closing, depth int) {
	p.b.WriteString(begin)
	indent++
	for i, e := range v {
		if i > 0 {
			p.b.WriteByte(',')
			p.next(indent)
		}
		after := 1
		if i == len(v)-1 {
			after = closing + len(end)
		}
		p.value(e, indent, after, depth+1)
	}
	p.b.WriteString(end)
}

// pieces writes one literal a line. If alone is set, several literals get parentheses.
func (p *layout) pieces(alone bool, indent, closing int, cut func(indent, closing int) []string) {
	if alone {
		indent, closing = indent+1, closing+1
	}
	list := cut(indent, closing)
	alone = alone && len(list) > 1
	if alone {
		p.b.WriteByte('(')
	}
	for i, s := range list {
		if i > 0 {
			p.next(indent)
		}
		p.b.WriteString(s)
	}
	if alone {
		p.b.WriteByte(')')
	}
}

// cutText splits a string at its line ends, and splits long lines after blanks.
func cutText(s string, width, closing int) []string {
	if s == "" {
		return []string{"''"}
	}
	var out []string
	lines := splitLines(s)
	for i, l := range lines {
		last := i == len(lines)-1
		room := width
		if last {
			room -= closing
		}
		if rep, fits := line(l, room); fits {
			out = append(out, rep)
			continue
		}
		current, words := "", splitWords(l)
		for j, word := range words {
			room := width
			if last && j == len(words)-1 {
				room -= closing
			}
			if _, fits := line(current+word, room); fits {
				current += word
				continue
			}
			if current != "" {
				out = append(out, Repr(current))
			}
			current = word
		}
		if current != "" {
			out = append(out, Repr(current))
		}
	}
	return out
}

// splitLines splits after every character that Python treats as a line end.
func splitLines(s string) []string {
	var out []string
	from := 0
	for i, r := range s {
		switch r {
		case '\r':
			if strings.HasPrefix(s[i+1:], "\n") {
				continue
			}
		case '\n', '\v', '\f', 0x1c, 0x1d, 0x1e, 0x85, 0x2028, 0x2029:
		default:
			continue
		}
		to := i + utf8.RuneLen(r)
		out = append(out, s[from:to])
		from = to
	}
	if from < len(s) {
		out = append(out, s[from:])
	}
	return out
}

// splitWords splits before each word but the first.
func splitWords(s string) []string {
	var out []string
	from, blank := 0, false
	for i, r := range s {
		is := unicode.IsSpace(r) || r >= 0x1c && r <= 0x1f
		if blank && !is {
			out = append(out, s[from:i])
			from = i
		}
		blank = is
	}
	return append(out, s[from:])
}

func (p *layout) bytes(v []byte, indent, closing, depth int) {
	if len(v) <= 4 {
		p.b.WriteString(Repr(v))
		return
	}
	if depth == 0 {
		p.b.WriteByte('(')
		indent, closing = indent+1, closing+1
	}
	p.pieces(false, indent, closing, func(indent, closing int) []string { return cutBytes(v, columns-indent, closing) })
	if depth == 0 {
		p.b.WriteByte(')')
	}
}

// cutBytes splits between groups of four bytes.
func cutBytes(v []byte, width, closing int) []string {
	var out []string
	from := 0
	for i := 0; i < len(v); i += 4 {
		to := min(i+4, len(v))
		if to-i < 4 {
			width -= closing
		}
		if _, fits := line(v[from:to], width); !fits {
			if i > from {
				out = append(out, Repr(v[from:i]))
			}
			from = i
		}
	}
	return append(out, Repr(v[from:]))
}
