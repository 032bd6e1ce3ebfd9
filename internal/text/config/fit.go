package config

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
)

// fitter checks a YAML tree against a Go type, and rewrites values to the forms that the decoder reads. The
// decoder's own rules differ from package input (010 is 8 there), and its errors name Go types.
type fitter struct {
	tree    *Tree
	visited int
	misread error // misread becomes File.Misread.
}

// A command is a value whose words are a program and its arguments.
type command interface{ IsCommand() }

// fit returns a copy of n that decodes into t. key is the key that n stands under.
func (f *fitter) fit(n *yaml.Node, t reflect.Type, key, unit string) (*yaml.Node, error) {
	line := n.Line
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	out := *n
	var err error
	own, hasOwn := reflect.New(t).Interface().(yaml.Unmarshaler)
	if _, isCommand := own.(command); isCommand && f.misread == nil && f.tree.JoinsLines(n) {
		f.misread = &Error{Line: line, Key: key, Err: errJoinedCommand}
	}
	switch f.visited++; {
	case f.visited > MaxSize:
		err = errors.New("YAML aliases expand to too many values")
	case n.ShortTag() == "!!null":
	case hasOwn && (t.Kind() != reflect.Slice || n.Kind == yaml.ScalarNode):
		if err = own.UnmarshalYAML(n); errors.As(err, new(*yaml.TypeError)) {
			err = errors.New("expected a string or a list of strings")
		}
	case t.Kind() == reflect.Struct:
		err = f.fitKeys(&out, t, key, 0)
	case t.Kind() == reflect.Slice:
		err = f.fitList(&out, t.Elem(), key)
	case n.Kind != yaml.ScalarNode:
		err = errOneValue
	default:
		err = fitScalar(&out, t.Kind(), unit)
	}
	if _, located := errors.AsType[*Error](err); err != nil && !located {
		err = &Error{Line: line, Key: key, Err: err}
	}
	return &out, err
}

var errJoinedCommand = errors.New("YAML joins the lines of this value into one command; if you mean that, begin it " +
	"with >, or else give each command its own entry")

var errOneValue = errors.New("expected a single value, not a list or a mapping; quote a string that contains " +
	"brackets or \": \"")

func fitScalar(n *yaml.Node, kind reflect.Kind, unit string) error {
	var plain any
	var err error
	switch {
	case kind == reflect.Bool && slices.Contains([]string{"y", "n"}, strings.ToLower(n.Value)): // YAML's own short forms
		return nil
	case kind == reflect.Bool:
		plain, err = input.Bool(n.Value)
	case kind == reflect.Int && unit == "MiB":
		plain, err = input.MiB(n.Value)
	case kind == reflect.Int:
		plain, err = input.Whole(n.Value)
	default:
		return nil
	}
	if err != nil {
		return Wrong(n, err)
	}
	n.Value, n.Tag, n.Style = fmt.Sprint(plain), "", 0
	return nil
}

// Phrase is an entry of a list that may have spaces and commas.
type Phrase string

// fitList takes one entry alone as a list of one, and splits lists of names.
func (f *fitter) fitList(n *yaml.Node, entry reflect.Type, key string) error {
	entries := n.Content
	if n.Kind != yaml.SequenceNode {
		entries = []*yaml.Node{new(*n)}
	}
	*n = yaml.Node{Kind: yaml.SequenceNode, Line: n.Line}
	for _, e := range entries {
		e, isMisread, err := f.fitEntry(e, entry, key)
		if isMisread && entry.Kind() == reflect.Struct { // Such an entry is a rule, which must not run inverted.
			continue
		}
		if err != nil {
			return err
		}
		names := input.List(e.Value)
		if entry.Kind() != reflect.String || entry == reflect.TypeFor[Phrase]() || len(names) == 0 {
			n.Content = append(n.Content, e)
			continue
		}
		f.visited += len(names)
		for _, name := range names {
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name, Line: e.Line})
		}
	}
	return nil
}

// fitEntry is fit, and also reports whether YAML reads a part of the entry otherwise than it is written.
func (f *fitter) fitEntry(n *yaml.Node, t reflect.Type, key string) (_ *yaml.Node, isMisread bool, _ error) {
	earlier := f.misread
	f.misread = nil
	out, err := f.fit(n, t, key, "")
	hasTagOrComment := earlier != nil && f.tree.CheckValues(n) != nil
	isMisread = f.misread != nil || hasTagOrComment
	f.misread = cmp.Or(earlier, f.misread)
	return out, isMisread, err
}

// maxMerges limits how deep merge keys ("<<") nest. A mapping may merge itself.
const maxMerges = 16

func (f *fitter) fitKeys(n *yaml.Node, t reflect.Type, key string, merges int) error {
	var known []string
	fields := map[string]reflect.StructField{}
	for field := range t.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name != "" && name != "-" {
			known, fields[name] = append(known, name), field
		}
	}
	if n.Kind != yaml.MappingNode {
		return wantsKeys(n, key, known, fields)
	}
	n.Content = slices.Clone(n.Content)
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k := n.Content[i]
		field, ok := fields[k.Value]
		var err error
		switch {
		case seen[k.Value] > 0:
			err = &Error{Line: k.Line, Key: k.Value, Err: errors.New("duplicate key; it is also in line " +
				strconv.Itoa(seen[k.Value]))}
		case k.ShortTag() == "!!merge":
			n.Content[i+1], err = f.fitMerged(n.Content[i+1], t, key, merges+1)
		case !ok:
			err = &Error{Line: k.Line, Key: fmt.Sprintf("%.60s", k.Value), Err: errors.New("unknown; " + input.Hint(k.Value, known))}
		default:
			n.Content[i+1], err = f.fit(n.Content[i+1], field.Type, k.Value, field.Tag.Get("unit"))
			// A list of what is allowed must not vanish with its last entry.
			if n.Content[i+1].ShortTag() == "!!null" && field.Tag.Get("null") == "empty" {
				n.Content[i+1] = &yaml.Node{Kind: yaml.SequenceNode, Line: k.Line}
			}
		}
		if seen[k.Value] = k.Line; err != nil {
			return err
		}
	}
	return nil
}

// fitMerged fits the value of a merge key: a mapping, or a list of mappings.
func (f *fitter) fitMerged(n *yaml.Node, t reflect.Type, key string, merges int) (_ *yaml.Node, err error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	out := *n
	if f.visited++; merges > maxMerges || f.visited > MaxSize {
		return nil, errors.New("YAML aliases expand to too many values")
	}
	if n.Kind != yaml.SequenceNode {
		return &out, f.fitKeys(&out, t, key, merges)
	}
	out.Content = slices.Clone(n.Content)
	for i := 0; i < len(out.Content) && err == nil; i++ {
		out.Content[i], err = f.fitMerged(out.Content[i], t, key, merges+1)
	}
	return &out, err
}

// wantsKeys returns the error for a value in the place of keys, with the key that was probably meant.
func wantsKeys(n *yaml.Node, key string, known []string, fields map[string]reflect.StructField) error {
	all := "the keys are " + strings.Join(known, ", ")
	switch {
	case input.Pasted(n.Value) != "":
		return fmt.Errorf("contains %s; use KEY: VALUE with a plain space", input.Pasted(n.Value))
	case key == "" || n.Kind != yaml.ScalarNode:
		return errors.New("expected lines of KEY: VALUE, with a space after the colon; " + all)
	}
	meant := known[0]
	if _, notBool := input.Bool(n.Value); notBool == nil && fields["enabled"].Name != "" {
		meant = "enabled"
	}
	return fmt.Errorf("expected a mapping, such as %s: {%s: %.60s}; %s", key, meant, n.Value, all)
}

// Wrong returns the error for the value n, which a reader of package input has refused with err.
func Wrong(n *yaml.Node, err error) error {
	if n.Kind != yaml.ScalarNode {
		return errOneValue
	}
	return fmt.Errorf("got %.60q; %w", n.Value, err)
}
