package roster

import (
	"bytes"
	"fmt"
	"testing"

	"go.yaml.in/yaml/v3"

	"dominion/internal/config"
)

func printNode(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	text := fmt.Sprintf("(%d %q", n.Kind, n.Value)
	if n.Value != "" {
		text += fmt.Sprint(" line ", n.Line)
	}
	for _, child := range n.Content {
		text += printNode(child)
	}
	return text + ")"
}

func FuzzShortcut(f *testing.F) {
	const people = "\npeople:\n  ann:\n    - ssh-rsa A+/= ann@home\n    - b\n  bob:\n    - c\n"
	for _, around := range [][2]string{
		{"a: 1", ""},
		{"a: 1", "\nb: [c]"},
		{"a: 1", "\n      more"},
		{"a: 1", "# c\n  eve: d"},
		{"a: 1", "- b"},
		{`a: "`, `b"`},
		{"{", "b}"},
		{"a: |", "b: 1"},
		{"? a", "b"},
		{"a: 1\n---", ""},
		{"|", ""},
	} {
		f.Add([]byte(around[0] + people + around[1]))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if bytes.ContainsFunc(text, isInvisible) { // Parse refuses these first.
			return
		}
		got, err := readDocument(text)
		want, wantErr := config.Document(text)
		if printNode(got) != printNode(want) || (err == nil) != (wantErr == nil) {
			t.Fatalf("readDocument(%q) = %s, %v; want %s, %v", text, printNode(got), err, printNode(want), wantErr)
		}
	})
}
