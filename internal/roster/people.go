package roster

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/config"
)

// readDocument is config.Document, which would spend milliseconds on a long list of people, on each machine and for
// each
// command. So it reads that list itself if the list has the layout of roster init. FuzzShortcut compares the two.
func readDocument(text []byte) (*yaml.Node, error) {
	const heading = "\npeople:\n"
	before, block, _ := strings.Cut(string(text), heading)
	at := strings.Count(before, "\n") + 2
	people, count, after := cutPeople(block, at)
	if people == nil {
		return config.Document(text)
	}
	// The library must confirm that the heading is a key of the top level, and that no line of its value is left.
	root, err := config.Document([]byte(before + heading + "  {}" + strings.Repeat("\n", count) + after))
	for i := 0; err == nil && root != nil && root.Kind == yaml.MappingNode && root.Style == 0 &&
		i < len(root.Content); i += 2 {
		if key := root.Content[i]; key.Line == at && key.Value == "people" {
			root.Content[i+1] = people
			return root, nil
		}
	}
	return config.Document(text)
}

// cutPeople reads the indented lines after the line with a number. It returns nil if one of them has another layout.
func cutPeople(text string, at int) (people *yaml.Node, count int, rest string) {
	people = &yaml.Node{Kind: yaml.MappingNode, Line: at + 1}
	var keys *yaml.Node // It is the list of the last person.
	for strings.HasPrefix(text, "  ") {
		line, after, _ := strings.Cut(text[2:], "\n")
		text, count = after, count+1
		key, isKey := strings.CutPrefix(line, "  - ")
		switch name, isName := strings.CutSuffix(line, ":"); {
		case isKey && keys != nil && isPlain(key):
			keys.Content = append(keys.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key, Line: at + count})
		case isName && len(name) < 256 && isPlain(name) && strings.HasPrefix(text, "    - "):
			keys = &yaml.Node{Kind: yaml.SequenceNode, Line: at + count + 1}
			people.Content = append(people.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name, Line: at + count}, keys)
		default:
			return nil, 0, ""
		}
	}
	if next := strings.TrimLeft(text, "\n"); keys == nil || next != "" && !isPlain(next[:1]) {
		return nil, 0, ""
	}
	return people, count, text
}

// isPlain reports whether YAML certainly takes a text as it stands. It has no #, no colon and no control character.
func isPlain(text string) bool {
	for _, c := range []byte(text) {
		if c < ' ' || c > 'z' || c == '#' || c == ':' {
			return false
		}
	}
	return text != "" && text[0] >= 'a' && text[len(text)-1] != ' '
}
