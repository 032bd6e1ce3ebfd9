package nodefile

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/config"
)

// parseYAML returns the top of a document, or nil after a failure.
func (r *reader) parseYAML(text string) *yaml.Node {
	top, err := config.Document([]byte(text))
	if bad, ok := errors.AsType[*config.Error](err); ok {
		r.fail(bad.Line, "%v", bad.Err)
	}
	return top
}

// decodeYAML decodes the value of a key. The decoder's messages name Go types and may quote a password, so
// only their line is shown.
func (r *reader) decodeYAML(key, value *yaml.Node, to any) bool {
	err := value.Decode(to)
	if bad, ok := errors.AsType[*yaml.TypeError](err); ok && len(bad.Errors) > 0 {
		line, _, _ := strings.Cut(bad.Errors[0], ":")
		r.fail(key.Line, "%.80q has a repeated key, or a value of the wrong type, in %s", key.Value, line)
	} else if err != nil {
		r.fail(key.Line, "the settings of %.80q cannot be read", key.Value)
	}
	return err == nil
}

// pairs yields the keys and values of a mapping, in their order. Any other node has none.
func pairs(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

// flattenYAML returns the values of a mapping. It follows aliases and merge keys. The items of a list are joined
// by line breaks.
func (r *reader) flattenYAML(n *yaml.Node) settings {
	s := make(settings)
	var walk func(key string, n *yaml.Node, depth int)
	walk = func(key string, n *yaml.Node, depth int) {
		if !r.within(depth, maxDepth) || !r.within(len(s), maxKeys) || !r.spend((len(key)+len(s[key])+len(n.Value))/64) {
			return
		}
		switch n.Kind {
		case yaml.AliasNode:
			walk(key, n.Alias, depth+1)
		case yaml.SequenceNode:
			for _, item := range n.Content {
				walk(key, item, depth+1)
			}
		case yaml.MappingNode:
			for k, value := range r.mergedPairs(n) {
				walk(strings.TrimPrefix(key+"/"+k.Value, "/"), value, depth+1)
			}
		default:
			if n.ShortTag() != "!!null" {
				s[key] = strings.TrimPrefix(s[key]+"\n"+n.Value, "\n")
			}
		}
	}
	walk("", n, 0)
	return s
}

// mergedPairs is like pairs, but also yields the pairs that merge keys (<<) add.
func (r *reader) mergedPairs(top *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		seen := make(map[string]bool)
		for todo := []*yaml.Node{top}; len(todo) > 0 && r.spend(1+len(todo[len(todo)-1].Content)); {
			n := todo[len(todo)-1]
			switch todo = todo[:len(todo)-1]; n.Kind {
			case yaml.AliasNode:
				todo = append(todo, n.Alias)
			case yaml.SequenceNode:
				for _, item := range slices.Backward(n.Content) {
					todo = append(todo, item)
				}
			}
			for key, value := range pairs(n) {
				if key.ShortTag() == "!!merge" {
					todo = append(todo, value)
				} else if !seen[key.Value] && !yield(key, value) {
					return
				}
				seen[key.Value] = true
			}
		}
	}
}
