package python

import (
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/func/xmlrpc"
)

// YAML writes a value as one YAML document with a final newline. Python's yaml reads back the same value.
func YAML(v any) (string, error) {
	n, err := yamlOf(v)
	if err != nil {
		return "", err
	}
	doc, err := yaml.Marshal(n)
	if err != nil {
		return "", fmt.Errorf("write YAML: %w", err)
	}
	return string(doc), nil
}

func yamlOf(v any) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v := v.(type) {
	case Tuple:
		return yamlOf([]any(v))
	case []any:
		n.Kind = yaml.SequenceNode
		for _, e := range v {
			inner, err := yamlOf(e)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, inner)
		}
	case map[string]any:
		n.Kind = yaml.MappingNode
		for _, k := range slices.Sorted(maps.Keys(v)) {
			key, err := yamlOf(k)
			if err != nil {
				return nil, err
			}
			inner, err := yamlOf(v[k])
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, key, inner)
		}
	case float64:
		n.Tag, n.Value = "!!float", yamlFloat(v)
	case []byte:
		n.Tag, n.Value = "!!binary", base64.StdEncoding.EncodeToString(v)
	case xmlrpc.DateTime:
		return yamlOf(string(v))
	default:
		if err := n.Encode(v); err != nil {
			return nil, fmt.Errorf("write YAML: %w", err)
		}
		if v == "=" { // a type of its own in YAML 1.1
			n.Style = yaml.DoubleQuotedStyle
		}
	}
	return n, nil
}

// yamlFloat always writes a decimal point, without which Python would not read a float.
func yamlFloat(v float64) string {
	switch {
	case math.IsNaN(v):
		return ".nan"
	case math.IsInf(v, 0):
		return strings.Replace(strconv.FormatFloat(v, 'f', -1, 64), "Inf", ".inf", 1)
	}
	digits, exponent, scientific := strings.Cut(Repr(v), "e")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if scientific {
		digits += "e" + exponent
	}
	return digits
}
