package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/lazyregexp"
)

var (
	errBang        = errors.New("put a value that begins with ! in quotes")
	errLongComment = errors.New("YAML joins the lines of this condition, so its // comment would hide the lines " +
		"after it; begin the value with |")
)

// conditionKeys are those whose value is a condition, in any of Dominion's files.
var conditionKeys = []string{"when", "if", "until", "critical"}

// stringOrComment matches the parts of a condition in which // can stand.
var stringOrComment = lazyregexp.New(`"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|//.*`)

// ErrJoinedLines describes a value for which Tree.JoinsLines is true.
var ErrJoinedLines = errors.New("YAML joins the lines of this value into one; begin it with | to keep the lines, " +
	"or with > to join them")

// Tree is a YAML document with its text, which shows where YAML reads something other than what a person sees. It is
// not safe for concurrent use.
type Tree struct {
	// Root is nil if the file is empty.
	Root *yaml.Node

	text       string
	characters []rune // The parser counts its columns in characters.
	lineStarts []int
}

// CheckValues returns an *Error for the first value in n of which YAML would drop a part. It takes an unquoted ! for a
// tag, which inverts a condition or a target; its own tags, such as !!str, pass. And it may join the lines of a
// condition into a comment. n may be nil.
func (t *Tree) CheckValues(n *yaml.Node) error {
	if n == nil || !strings.Contains(t.text, "!") && !strings.Contains(t.text, "//") {
		return nil
	}
	return t.findMisread(n, "")
}

func (t *Tree) findMisread(n *yaml.Node, key string) error {
	switch source := t.readFrom(n); {
	case hasPrefix(source, "!") && !hasPrefix(source, "!!"):
		return &Error{Line: n.Line, Key: fmt.Sprintf("%.60s", key), Err: errBang}
	case slices.Contains(conditionKeys, key) && t.extendsComment(n):
		return &Error{Line: n.Line, Key: key, Err: errLongComment}
	}

	for i, child := range n.Content {
		below := key
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			below = n.Content[i-1].Value
		}
		if err := t.findMisread(child, below); err != nil {
			return err
		}
	}
	return nil
}

// extendsComment reports whether YAML has joined further lines to a comment in a condition.
func (t *Tree) extendsComment(n *yaml.Node) bool {
	if n.Style != yaml.FoldedStyle && !t.JoinsLines(n) {
		return false
	}

	rest := t.text
	for _, part := range stringOrComment().FindAllString(n.Value, -1) {
		if !strings.HasPrefix(part, "//") {
			continue
		}
		at := strings.Index(rest, part)
		if at < 0 { // No line of the file has all of it.
			return true
		}
		rest = rest[at:]
	}
	return false
}

// JoinsLines reports whether n is a value of several lines without | or >, of which YAML has made one line.
func (t *Tree) JoinsLines(n *yaml.Node) bool {
	source := t.readFrom(n)
	switch {
	case n.Kind != yaml.ScalarNode:
		return false
	case n.Style == 0:
		return !hasPrefix(source, n.Value)
	case n.Style == yaml.SingleQuotedStyle, n.Style == yaml.DoubleQuotedStyle:
		return breaksInQuotes(source) && !strings.Contains(n.Value, "\n") // Who writes a line end knows the rules.
	}
	return false
}

// breaksInQuotes reports whether the quoted value at the start of source has a line end that is not escaped.
func breaksInQuotes(source []rune) bool {
	for i := 1; i < len(source); i++ {
		isEscape := source[0] == '"' && source[i] == '\\' || source[0] == '\'' && hasPrefix(source[i:], "''")
		switch {
		case isEscape:
			i++
		case source[i] == source[0], source[i] == '\n':
			return source[i] == '\n'
		}
	}
	return false
}

// readFrom returns the text from the start of a node on, without the node's anchor.
func (t *Tree) readFrom(n *yaml.Node) []rune {
	if t.lineStarts == nil {
		t.characters = []rune(t.text)
		t.lineStarts = []int{0}
		for i, c := range t.characters {
			if strings.ContainsRune("\n\u0085\u2028\u2029", c) {
				t.lineStarts = append(t.lineStarts, i+1)
			}
		}
	}
	if n.Line < 1 || n.Line > len(t.lineStarts) {
		return nil
	}

	source := t.characters[min(t.lineStarts[n.Line-1]+n.Column-1, len(t.characters)):]
	if n.Anchor != "" && hasPrefix(source, "&"+n.Anchor) {
		source = source[1+len(n.Anchor):]
		source = source[max(0, slices.IndexFunc(source, func(c rune) bool { return !unicode.IsSpace(c) })):]
	}
	return source
}

func hasPrefix(source []rune, prefix string) bool {
	for _, c := range prefix {
		if len(source) == 0 || source[0] != c {
			return false
		}
		source = source[1:]
	}
	return true
}
