package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
)

// Document parses a file that a person has written, which holds one YAML document. The node is nil if the file is
// empty. The error is an *Error without a path.
func Document(b []byte) (*yaml.Node, error) {
	t, err := ParseTree(b)
	if err == nil {
		err = t.CheckValues(t.Root)
	}
	if err != nil {
		return nil, err
	}
	return t.Root, nil
}

// ParseTree is Document without Tree.CheckValues, for text that must open because it is stored or signed.
func ParseTree(b []byte) (*Tree, error) {
	b, err := input.Text(b)
	if err != nil {
		return nil, &Error{Err: err}
	}
	dec := yaml.NewDecoder(bytes.NewReader(b))
	var doc, rest yaml.Node
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return new(Tree), nil
	} else if err != nil {
		return nil, syntaxError(string(b), err)
	}
	if err := dec.Decode(&rest); !errors.Is(err, io.EOF) {
		return nil, &Error{Line: rest.Line, Err: errors.New("found a second YAML document; the file may contain " +
			"only one")}
	}
	return &Tree{Root: doc.Content[0], text: string(b)}, nil
}

// syntaxError replaces the parser's message, which speaks of tokens, by the likely cause.
func syntaxError(text string, err error) *Error {
	out, reason := &Error{Line: 1}, err.Error()
	named, _ := fmt.Sscanf(reason, "yaml: line %d:", &out.Line) // the parser names no line for the first
	has := func(s string) bool { return strings.Contains(reason, s) }
	var tab *Error
	number, tabIndent := 0, len(text)
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		number++
		isNear := number >= out.Line-1 && number <= out.Line+1 // The parser may be off by a line.
		isInValue := number > out.Line && has("tab character") // It names the first line of a long value.

		// Tabs that are indented further may belong to the value.
		indent := len(line) - len(strings.TrimLeft(line, " "))
		if (isNear || isInValue) && indent < tabIndent && strings.HasPrefix(line[indent:], "\t") {
			tab = &Error{Line: number, Err: fmt.Errorf("character %d is a tab; indent with spaces", indent+1)}
			tabIndent = indent
		}
		if !isNear || tab != nil {
			continue
		}

		key, _, _ := strings.Cut(line, ": ")
		if strings.HasPrefix(line, "```") {
			return &Error{Line: number, Err: errors.New("remove the lines with ```")}
		}
		for at, r := range []rune(key) {
			if what := input.Pasted(string(r)); what != "" {
				return &Error{Line: number, Err: fmt.Errorf("character %d is %s; retype it", at+1, what)}
			}
		}
	}
	if tab != nil {
		return tab
	}

	// The library counts lines from 0 for mistakes of structure, and from 1 for those within a word.
	if named > 0 && (has("',' or") || has("node content") || has("expected key") || has("'-' indicator") || has("<document")) {
		out.Line = min(out.Line+1, number)
	}
	switch {
	case has("cannot start any"), has("alphabetic or numeric"), has("anchor"):
		reason = "put a value that begins with *, &, @, % or ` in quotes"
	case has("mapping values"):
		reason = `a line is indented too far, or the space after a colon is missing; quote any value that contains ": "`
	case has("end of stream"), has("quoted scalar"):
		reason = "a quote is not closed"
	case has("',' or"), has("node content"):
		reason = "a bracket or a comma is missing"
	case has("Unicode character escape"):
		reason = input.ErrSurrogate.Error()
	case has("escape"):
		reason = "a value that contains a backslash must be in single quotes"
	case has("UTF-8"), has("control char"), has("Unicode"):
		out.Line, reason = 0, "the file contains bytes that are not text; save it as UTF-8"
	default:
		reason = "this is not valid YAML; check the indentation, the colons and the quotes from this line on"
	}
	out.Err = errors.New(reason)
	return out
}

// Locate adds the file and the line to an error of a configuration's check. Such an error begins with the
// keys at fault, as in "confd: listen: …" or "provision.listen: …".
func Locate(path string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.Path = path
		return e
	}
	out := &Error{Path: path, Err: err}
	b, _ := os.ReadFile(path) // without the file, the error has no line
	n, _ := Document(b)
	for key := range strings.FieldsFuncSeq(err.Error(), func(r rune) bool { return strings.ContainsRune(":., ", r) }) {
		var below *yaml.Node
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == key {
				out.Line, below = n.Content[i].Line, n.Content[i+1]
			}
		}
		n = below
	}
	return out
}
