package roster

import (
	"fmt"
	"reflect"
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

// takePeople empties the list of people that begins in a line.
func takePeople(root *yaml.Node, line int) (people []person) {
	for _, n := range root.Content {
		for ; n.Line == line && len(n.Content) > 1; n.Content = n.Content[2:] {
			keys, _ := readTexts(n.Content[1])
			people = append(people, person{n.Content[0].Value, n.Content[0].Line, keys})
		}
	}
	return people
}

func TestShortcutTakesCommentsAndKeysOnOneLine(t *testing.T) {
	_, got, err := readDocument([]byte("a: 1\npeople:\n  # ops\n  ann: k 1\n\n  bob:\n    - l\n    - m\n# end\nb: 2\n"))
	want := []person{{"ann", 4, []string{"k 1"}}, {"bob", 6, []string{"l", "m"}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the people are %v, %v; want %v", got, err, want)
	}
}

func FuzzShortcut(f *testing.F) {
	const people = "\npeople:\n  ann:\n    - ssh-rsa A+/= ann@home\n    - b\n  bob:\n    - c\n"
	for _, around := range [][2]string{
		{"a: 1", ""},
		{"a: 1", "\nb: [c]"},
		{"a: 1", "\n      more"},
		{"a: 1", "# c\n  eve: d"},
		{"a: 1", "- b"},
		{"a: 1", "  eve: d\n    - e"},
		{"a: 1", "\n    # c\n    - é {d}\n  eve: d, [e]\n"},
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
		if findInvisible(text) >= 0 { // Parse refuses these first.
			return
		}
		got, people, err := readDocument(text)
		want, wantErr := config.Document(text)
		if people != nil && wantErr == nil {
			if wantPeople := takePeople(want, people[0].line); !reflect.DeepEqual(people, wantPeople) {
				t.Fatalf("readDocument(%q) has the people %v; want %v", text, people, wantPeople)
			}
		}
		if printNode(got) != printNode(want) || (err == nil) != (wantErr == nil) {
			t.Fatalf("readDocument(%q) = %s, %v; want %s, %v", text, printNode(got), err, printNode(want), wantErr)
		}
	})
}
