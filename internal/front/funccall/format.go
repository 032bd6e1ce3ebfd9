package funccall

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"

	"dominion/internal/func/python"
	"dominion/internal/func/xmlrpc"
)

// Format is how values are written.
type Format string

// Formats.
const (
	Pretty Format = "pretty" // a Python literal, laid out as pprint does
	Raw    Format = "raw"    // a Python literal on one line
	JSON   Format = "json"   // as Python's json.dumps writes it
	YAML   Format = "yaml"   // one document of YAML
	XML    Format = "xmlrpc" // <params> with the value and an empty text, as Func wrote it
)

// Text formats a value, without a trailing newline. XML fails beyond the limits of package xmlrpc.
func (f Format) Text(v any) (string, error) {
	switch f {
	case Pretty, "":
		return python.Pretty(v), nil
	case Raw:
		return python.Repr(v), nil
	case JSON:
		return python.JSON(v), nil
	case YAML:
		doc, err := python.YAML(v)
		return strings.TrimSuffix(doc, "\n"), err
	case XML:
		doc, err := xmlrpc.Call{Method: "x", Params: []any{sendable(v), ""}}.Append(nil)
		if err != nil {
			return "", err
		}
		begin, end := bytes.Index(doc, []byte("<params>")), bytes.LastIndex(doc, []byte("</methodCall>"))
		return escapeUnprintable(string(bytes.TrimSpace(doc[begin:end]))), nil
	}
	return "", fmt.Errorf("format %q: use pretty, raw, json, yaml or xmlrpc", string(f))
}

// escapeUnprintable replaces characters that a terminal could interpret with XML character references.
func escapeUnprintable(doc string) string {
	var b strings.Builder
	for _, r := range doc {
		if unicode.IsPrint(r) || r == '\n' || r == '\t' {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "&#%d;", r)
		}
	}
	return b.String()
}

// sendable converts a value so that XML can carry it.
func sendable(v any) any {
	return xmlrpc.MapLeaves(v, func(leaf any) any {
		switch leaf := leaf.(type) {
		case string:
			return xmlrpc.Text(leaf)
		case python.Tuple:
			return sendable([]any(leaf))
		}
		return leaf
	})
}
