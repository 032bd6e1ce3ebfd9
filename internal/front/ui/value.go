package ui

import (
	"slices"
	"strings"

	"dominion/internal/text/plainjson"
)

// ResultLines shows a method's answer: an object as "key: value" lines, nested
// values indented below their key, in the order of the JSON. Lines are escaped.
func ResultLines(output []byte) []string {
	if len(output) == 0 {
		return nil
	}
	v, err := parseValue(output)
	if err != nil {
		return TextLines(string(output))
	}
	return v.lines()
}

// FitTables is ResultLines within a width. It returns false for an answer without a table.
func FitTables(output []byte, width int) ([]string, bool) {
	v, err := parseValue(output)
	if err != nil || !v.hasTable() {
		return nil, false
	}
	return v.linesWithin(width), true
}

// value is a JSON value that keeps the order of its keys.
type value struct {
	scalar string // when keys and items are nil
	keys   []string
	items  []value // the values of keys, or the elements of a list
	list   bool
	empty  bool // an empty list or object
	text   bool // scalar is a string
}

func (v value) lines() []string { return v.linesWithin(0) }

// hasTable reports whether a list of objects is somewhere in a value.
func (v value) hasTable() bool { return v.objects() || slices.ContainsFunc(v.items, value.hasTable) }

// linesWithin fits the tables in a value to a width, unless that is 0.
func (v value) linesWithin(width int) []string {
	switch {
	case v.empty:
		return nil
	case v.list && v.flat():
		words := make([]string, len(v.items))
		for i, it := range v.items {
			words[i] = EscapeLine(it.scalar)
		}
		return []string{strings.Join(words, ", ")}
	case v.items == nil:
		return TextLines(v.scalar)
	}
	if g, ok := v.grid(); ok && len(g.rows) > 1 && len(g.columns) > 1 {
		return g.Lines(false, width)
	}
	var out []string
	for i, it := range v.items {
		below := it.linesWithin(max(width-2, min(width, minWrapped)))
		head := "-"
		if !v.list {
			head = EscapeLine(v.keys[i]) + ":"
		}
		switch {
		case v.list && len(below) > 0:
			out = append(out, "- "+below[0])
			out = append(out, indent(below[1:])...)
		case len(below) == 1 && (it.items == nil || it.list && it.flat()):
			out = append(out, strings.TrimRight(head+" "+below[0], " "))
		default:
			out = append(out, head)
			out = append(out, indent(below)...)
		}
	}
	return out
}

// flat reports whether a list holds only scalars that fit on one line.
func (v value) flat() bool {
	n := 0
	for _, it := range v.items {
		if it.items != nil || it.list || strings.ContainsAny(it.scalar, "\n,") {
			return false
		}
		n += len(it.scalar) + 2
	}
	return n <= 100
}

func indent(lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = "  " + l
	}
	return out
}

// member returns the value of a key; the zero value if there is none.
func (v value) member(key string) value {
	if at := slices.Index(v.keys, key); at >= 0 {
		return v.items[at]
	}
	return value{}
}

// objects reports whether v is a list of objects.
func (v value) objects() bool { return v.list && len(v.items) > 0 && v.items[0].keys != nil }

// json returns the value as JSON on one line.
func (v value) json() string {
	quote := func(s string) string {
		b, _ := plainjson.Marshal(s) // A string always encodes.
		return strings.TrimSpace(string(b))
	}
	if v.text {
		return quote(v.scalar)
	} else if v.items == nil && !v.empty {
		return v.scalar
	}
	parts := make([]string, len(v.items))
	for i, it := range v.items {
		if parts[i] = it.json(); !v.list {
			parts[i] = quote(v.keys[i]) + ":" + parts[i]
		}
	}
	if v.list {
		return "[" + strings.Join(parts, ",") + "]"
	}
	return "{" + strings.Join(parts, ",") + "}"
}
