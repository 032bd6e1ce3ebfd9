package python

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"dominion/internal/func/xmlrpc"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
)

// MaxDocument limits the size of a document, in bytes.
const MaxDocument = 4 << 20

// ErrDocument is wrapped by every error about a document.
var ErrDocument = errors.New("bad document")

// ReadJSON parses one JSON document of at most MaxDocument bytes.
func ReadJSON(b []byte) (any, error) {
	if err := input.CheckJSONText(b); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrDocument, err)
	}

	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return read(b, d.Decode, func() error {
		_, err := d.Token()
		return err
	})
}

// ReadYAML is ReadJSON for YAML. Dates stay the texts that they are, and keys become texts. So do numbers
// below textKeys at the top of the document, where 010 is a name and not 8.
func ReadYAML(b []byte, textKeys ...string) (any, error) {
	decode := func(v any) error {
		top, err := config.Document(b)
		if e, ok := errors.AsType[*config.Error](err); ok {
			return fmt.Errorf("line %d: %w", max(e.Line, 1), e.Err)
		}
		if top == nil {
			return io.EOF
		}
		if err := keepText(top, false, textKeys); err != nil {
			return err
		}
		err = top.Decode(v)
		if e, ok := errors.AsType[*yaml.TypeError](err); ok {
			return errors.New(e.Errors[0])
		}
		return err
	}
	return read(b, decode, func() error { return io.EOF })
}

// keepText marks the dates in n as texts, and with numbers its numbers too. It refuses keys that are not
// scalars.
func keepText(n *yaml.Node, numbers bool, textKeys []string) error {
	if tag := n.ShortTag(); n.Kind == yaml.ScalarNode && (tag == "!!timestamp" || numbers && (tag == "!!int" || tag == "!!float")) {
		n.Tag = "!!str"
	}
	for i, child := range n.Content {
		isMap, isKey := n.Kind == yaml.MappingNode, i%2 == 0
		if isMap && isKey && (child.Kind == yaml.MappingNode || child.Kind == yaml.SequenceNode) {
			return fmt.Errorf("line %d: a list or an object is used as a key, as in a {{ variable }} that was not filled in", child.Line)
		}
		named := isMap && !isKey && slices.Contains(textKeys, n.Content[i-1].Value)
		if err := keepText(child, numbers || named, nil); err != nil {
			return err
		}
	}
	return nil
}

// read decodes a document and refuses trailing data.
func read(b []byte, decode func(any) error, more func() error) (any, error) {
	if len(b) > MaxDocument {
		return nil, fmt.Errorf("%w: it is too large (the limit is %d bytes)", ErrDocument, MaxDocument)
	}
	var v any
	err := decode(&v)
	switch {
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%w: the input is empty", ErrDocument)
	case err != nil:
		return nil, fmt.Errorf("%w: %v", ErrDocument, err)
	case !errors.Is(more(), io.EOF):
		return nil, fmt.Errorf("%w: unexpected text after the end of the document", ErrDocument)
	}
	return toXMLRPC(v), nil
}

// toXMLRPC converts a decoded value to xmlrpc values.
func toXMLRPC(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := strconv.ParseInt(v.String(), 10, 64); err == nil {
			return xmlrpc.Whole(n)
		}
		f, err := v.Float64()
		if err != nil {
			return v.String() // too large for any number
		}
		return f
	case int:
		return xmlrpc.Whole(int64(v))
	case uint64:
		return float64(v) // more than 63 bits
	case []any:
		for i := range v {
			v[i] = toXMLRPC(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = toXMLRPC(v[k])
		}
	case map[any]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[fmt.Sprint(k)] = toXMLRPC(e)
		}
		return out
	}
	return v
}
