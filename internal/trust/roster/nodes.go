package roster

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// The readers of this file follow no alias and decode no tag, so a value is what a keeper has seen in its place.

var errRepeated = errors.New("the key appears twice, or is not a plain name")

// lineError is an error that names its line.
type lineError struct{ error }

// locate adds the place to an error that has none.
func locate(n *yaml.Node, key string, err error) error {
	if _, has := errors.AsType[lineError](err); err == nil || has || errors.Is(err, policy.ErrPolicy) {
		return err
	}
	return lineError{fmt.Errorf("line %d: key %.70q: %w", n.Line, key, err)}
}

func isEmpty(n *yaml.Node) bool { return n == nil || n.Kind == yaml.ScalarNode && n.Value == "" }

func eachPair(n *yaml.Node, use func(key string, value *yaml.Node) error) error {
	if n == nil || n.Kind != yaml.MappingNode {
		return errors.New("expected lines of the form name: value")
	}
	seen := make(map[string]bool, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind != yaml.ScalarNode || seen[key.Value] {
			return locate(key, key.Value, errRepeated)
		}
		seen[key.Value] = true
		if err := use(key.Value, n.Content[i+1]); err != nil {
			return locate(key, key.Value, err)
		}
	}
	return nil
}

func readTexts(n *yaml.Node) (texts []string, _ error) {
	entries := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		entries = n.Content
	}
	for _, entry := range entries {
		if entry.Kind != yaml.ScalarNode {
			return nil, errors.New("expected a string or a list of strings")
		}
		texts = append(texts, entry.Value)
	}
	return texts, nil
}

// readList also takes one text with commas.
func readList(n *yaml.Node, read func(string) (string, error)) (list []string, _ error) {
	texts, err := readTexts(n)
	for _, text := range input.List(strings.Join(texts, ",")) {
		if text, err = read(text); err != nil {
			return nil, err
		}
		list = append(list, text)
	}
	return list, err
}

func readMachines(n *yaml.Node) (*target.Expr, error) {
	texts, err := readTexts(n)
	if err != nil || len(texts) == 0 {
		return nil, err
	}
	text := strings.Join(texts, ",")
	if len(texts) > 1 && strings.ContainsAny(text, "!&") { // They would apply to the earlier entries too.
		return nil, errors.New(`! and & are not allowed in a list; use a single string, such as "web*,db*!db1"`)
	}
	return parseMachines(text)
}

func parseMachines(text string) (*target.Expr, error) {
	e, err := target.Parse(text)
	if err == nil && e.UsesGroups() {
		return nil, errors.New("expected machine names or patterns; groups are not allowed here")
	}
	return e, err
}
