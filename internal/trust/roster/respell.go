package roster

import (
	"bytes"
	"slices"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/config"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/trust/policy"
)

var readOnly = lazyregexp.New(`(?i)` + policy.ReadOnly)

// Respell returns a draft in the words that a roster may have: its methods have @look for @read-only. All
// else stays as it is, such as a group of that name. A text that is no valid YAML is returned unchanged.
func Respell(text []byte) []byte {
	root, err := config.Document(text)
	if err != nil {
		return text
	}

	lines := bytes.SplitAfter(text, []byte("\n"))
	for _, methods := range slices.Backward(listMethodValues(root)) { // Earlier values then keep their places.
		if methods.Line > len(lines) {
			continue
		}
		line := bytes.Runes(lines[methods.Line-1])
		at := len(bytes.Join(lines[:methods.Line-1], nil)) + len(string(line[:min(methods.Column-1, len(line))]))
		for range readOnly().FindAllString(methods.Value, -1) {
			if found := readOnly().FindIndex(text[min(at, len(text)):]); found != nil {
				text = slices.Concat(text[:at+found[0]], []byte(policy.ReadOnlyInRoster), text[at+found[1]:])
			}
		}
	}
	return text
}

// listMethodValues returns the texts below the key methods in the policy that have @read-only, in their order.
func listMethodValues(root *yaml.Node) (values []*yaml.Node) {
	for _, line := range listBelow(root, "policy") {
		for _, value := range listBelow(line, "methods") {
			if readOnly().MatchString(value.Value) {
				values = append(values, value)
			}
		}
	}
	return values
}

// listBelow returns the value of a mapping's key, or its entries if that value is a list.
func listBelow(mapping *yaml.Node, key string) []*yaml.Node {
	if mapping == nil || mapping.Kind != yaml.MappingNode {
		return nil
	}
	for pair := range slices.Chunk(mapping.Content, 2) {
		switch {
		case pair[0].Value != key:
		case pair[1].Kind == yaml.SequenceNode:
			return pair[1].Content
		default:
			return pair[1:]
		}
	}
	return nil
}
