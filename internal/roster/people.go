package roster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/config"
	"dominion/internal/input"
	"dominion/internal/sshsig"
)

// person is an entry of the key people, as it is written.
type person struct {
	name string
	line int
	keys []string
}

// readDocument is config.Document, which would spend milliseconds on a long list of people, on each machine and for
// each command. So it reads a list with a usual layout itself, and leaves it empty in root. FuzzShortcut compares the
// two ways.
func readDocument(text []byte) (root *yaml.Node, people []person, err error) {
	const heading = "\npeople:\n"
	before, block, _ := strings.Cut(string(text), heading)
	at := strings.Count(before, "\n") + 2
	if people, count, after := cutPeople(block, at); len(people) > 0 {
		// The library must confirm that the heading is a key of the top level, and that no line of its value is left.
		root, err = config.Document([]byte(before + heading + "  {}" + strings.Repeat("\n", count) + after))
		isBlock := err == nil && root != nil && root.Kind == yaml.MappingNode && root.Style == 0
		for i := 0; isBlock && i < len(root.Content); i += 2 {
			if key := root.Content[i]; key.Line == at && key.Value == "people" {
				return root, people, nil
			}
		}
	}
	root, err = config.Document(text)
	return root, nil, err
}

// cutPeople reads the indented lines after the line with a number. It returns nil if one of them has another layout.
func cutPeople(text string, at int) (people []person, count int, rest string) {
	people = make([]person, 0, len(text)/80) // An entry has at least so many bytes, if its key is valid.
	isInList := false
	for text != "" && !isPlain(text[:1]) {
		line, after, _ := strings.Cut(text, "\n")
		text, count = after, count+1
		if key, isKey := strings.CutPrefix(line, "    - "); isKey && isInList && isPlain(key) {
			last := &people[len(people)-1]
			last.keys = append(last.keys, key)
			continue
		}
		if bare := strings.TrimLeft(line, " "); bare == "" || bare[0] == '#' {
			continue
		}
		line, isIndented := strings.CutPrefix(line, "  ")
		name, value, hasColon := strings.Cut(line, ":")
		key, hasKey := strings.CutPrefix(value, " ")
		isInList = value == "" && strings.HasPrefix(text, "    - ")
		if !isIndented || !hasColon || len(name) > 255 || !isPlain(name) || !isInList && (!hasKey || !isPlain(key)) {
			return nil, 0, ""
		}
		if people = append(people, person{name: name, line: at + count}); hasKey {
			people[len(people)-1].keys = []string{key}
		}
	}
	return people, count, text
}

// isPlain reports whether YAML certainly takes a text as it stands. Parse has refused invisible characters.
func isPlain(text string) bool {
	return text != "" && text[0] >= 'a' && text[0] <= 'z' && text[len(text)-1] != ' ' &&
		!strings.Contains(text, "#") && !strings.Contains(text, ":") && !strings.Contains(text, "\t")
}

// addPeople adds the people that readDocument has cut out, and those of the node.
func (r *Roster) addPeople(people []person, n *yaml.Node) error {
	count := len(people) + len(n.Content)/2
	r.People, r.owners = make([]string, 0, count), make(map[sshsig.Key]string, count)
	seen := make(map[string]bool, len(people))
	for _, p := range people {
		err := errRepeated
		if !seen[p.name] {
			err = r.addPerson(strings.Clone(p.name), p.keys) // The name must not keep a copy of the whole text alive.
		}
		if seen[p.name] = true; err != nil {
			return locate(&yaml.Node{Line: p.line}, p.name, err)
		}
	}
	err := eachPair(n, func(name string, value *yaml.Node) error {
		lines, err := readTexts(value)
		if err != nil {
			return err
		}
		return r.addPerson(name, lines)
	})
	slices.Sort(r.People)
	return err
}

func (r *Roster) addPerson(name string, lines []string) error {
	if clean, err := input.Name(name); err != nil || clean != name || name == "root" {
		return errors.New("wants the name of an operator in lower case, and not root")
	}
	if len(lines) == 0 {
		return errors.New("wants a public ssh key")
	}
	r.People = append(r.People, name)
	for _, line := range lines {
		key, err := sshsig.ParseKey(line)
		if err != nil {
			return err
		}
		if other := r.owners[key]; other != "" {
			return fmt.Errorf("%s has this key already", other)
		}
		r.owners[key] = name
	}
	return nil
}
