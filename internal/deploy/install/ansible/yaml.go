package ansible

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// vaultHeader begins a file or a value that ansible-vault has encrypted.
const vaultHeader = "$ANSIBLE_VAULT"

// emptyDocument matches the end of a file, which Ansible accepts as the only further document.
var emptyDocument = lazyregexp.New(`\n---\s*(#.*\s*)*\z`)

// parseYAML returns the top node of a YAML text, which is empty for an empty text. Tags such as !vault are Ansible's.
func parseYAML(text []byte) (*yaml.Node, error) {
	tree, err := config.ParseTree(emptyDocument().ReplaceAll(text, []byte("\n")))
	if bad, ok := errors.AsType[*config.Error](err); ok {
		return nil, atLine(max(bad.Line, 1), bad.Err)
	}
	return cmp.Or(tree.Root, new(yaml.Node)), nil
}

func isNull(n *yaml.Node) bool { return n.IsZero() || n.ShortTag() == "!!null" }

// yamlInteger matches the integers of YAML 1.1, which Ansible reads, except those of base 60.
var yamlInteger = lazyregexp.New(`^[-+]?(0b[01_]+|0x[0-9a-fA-F_]+|0[0-7_]*|[1-9][0-9_]*)$`)

// scalarText returns a scalar as Ansible would pass it on. An integer, such as 44_372 or 0x16, becomes decimal.
func scalarText(n *yaml.Node) string {
	if n.Style == 0 && yamlInteger().MatchString(n.Value) {
		if i, err := strconv.ParseInt(strings.ReplaceAll(n.Value, "_", ""), 0, 64); err == nil {
			return strconv.FormatInt(i, 10)
		}
	}
	return n.Value
}

func unalias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// entries calls f for each key of a mapping. Keys that << merges come first, so that the others win.
func (b *builder) entries(n *yaml.Node, depth int, f func(key string, value *yaml.Node) error) error {
	switch n = unalias(n); {
	case depth > maxDepth || b.spend(1+len(n.Content)) != nil:
		return errTooLarge
	case isNull(n):
		return nil
	case n.Kind == yaml.SequenceNode:
		return atLine(n.Line, errors.New("expected a mapping, not a list; use each name as a key, such as web1: "+
			"without a dash"))
	case n.Kind != yaml.MappingNode:
		return atLine(n.Line, errors.New("expected a mapping, not a string; put each name as a key on its own line, "+
			"such as \"web1:\""))
	}
	for i := 0; i < len(n.Content); i += 2 {
		if n.Content[i].ShortTag() != "!!merge" {
			continue
		}
		sources := []*yaml.Node{n.Content[i+1]}
		if list := unalias(sources[0]); list.Kind == yaml.SequenceNode {
			sources = list.Content
		}
		for j := len(sources) - 1; j >= 0; j-- {
			if err := b.entries(sources[j], depth+1, f); err != nil {
				return err
			}
		}
	}
	for i := 0; i < len(n.Content); i += 2 {
		key := unalias(n.Content[i])
		if key.ShortTag() == "!!merge" {
			continue
		}
		err := checkWord(key.Value)
		if err == nil {
			err = f(key.Value, unalias(n.Content[i+1]))
		}
		if err != nil {
			return atLine(key.Line, err)
		}
	}
	return nil
}

// names is entries for hosts and children, where a single name may stand without a colon.
func (b *builder) names(n *yaml.Node, f func(name string, value *yaml.Node) error) error {
	if n.Kind == yaml.ScalarNode && !isNull(n) && !strings.ContainsAny(n.Value, " \n") {
		return f(n.Value, &yaml.Node{})
	}
	return b.entries(n, 0, f)
}

func (b *builder) readYAML(file string, text []byte) error {
	top, err := document(text)
	if err != nil {
		return err
	}
	for i := 0; top.Kind == yaml.MappingNode && i < len(top.Content); i += 2 {
		if key := top.Content[i].Value; key == "_meta" || key == "plugin" && top.Content[i+1].Kind == yaml.ScalarNode {
			return fmt.Errorf("the file belongs to a dynamic inventory; %w", errOnlyAnsible)
		}
	}
	return b.entries(top, 0, func(name string, body *yaml.Node) error {
		return b.yamlGroup(file, b.group(name), body, 0)
	})
}

func (b *builder) yamlGroup(file string, g *group, body *yaml.Node, depth int) error {
	return b.entries(body, depth, func(key string, value *yaml.Node) error {
		switch key {
		case "vars":
			return b.yamlVars(g.vars, value)
		case "hosts":
			return b.names(value, func(pattern string, own *yaml.Node) error {
				v := newVars()
				if err := b.yamlVars(v, own); err != nil {
					return err
				}
				return b.addHosts(g, pattern, v)
			})
		case "children":
			return b.names(value, func(name string, inner *yaml.Node) error {
				child := b.group(name)
				child.parents = append(child.parents, g)
				return b.yamlGroup(file, child, inner, depth+1)
			})
		}
		b.unknownKeys = append(b.unknownKeys, fmt.Sprintf("%s: ignoring the unknown key %.80q in the group %.80q (%s)",
			file, key, g.name, input.Hint(key, []string{"children", "hosts", "vars"})))
		return b.spend(stepsOfFile) // Aliases must not multiply the warnings without a bound.
	})
}

func (b *builder) yamlVars(v vars, n *yaml.Node) error {
	return b.entries(n, 0, func(key string, value *yaml.Node) error {
		switch value = unwrapText(value); {
		case isNull(value):
			v.set(key, "")
		case value.Kind == yaml.ScalarNode:
			v.set(key, scalarText(value))
		case !strings.HasPrefix(key, "ansible_"):
			v.set(key, notPlain)
		}
		return nil
	})
}
