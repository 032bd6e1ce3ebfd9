package templates

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/call"
	"dominion/internal/sys/closedfile"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/target"
)

// Vars has the variables of an order. In its mappings, nil takes a more general value away.
type Vars struct {
	path     string
	isClosed bool     // isClosed reports whether the order is private, or some user cannot read the file.
	texts    []string // texts has every single value as it was typed.

	all              map[string]any
	groups, machines map[string]map[string]any
	given            map[string]any
}

// LoadVars reads the file at path, unless path is empty. given overrides it. The error has the code Invalid.
func LoadVars(path string, given map[string]string, isPrivate bool) (*Vars, error) {
	v := &Vars{path: path, isClosed: isPrivate, given: make(map[string]any)}
	for key, text := range given {
		if key == "" || strings.Contains(key, ".") {
			return nil, call.Errorf(call.Invalid, "the variable %.60q needs a name without dots; set a part of a "+
				"mapping in the file of variables", key)
		}
		v.given[key] = parseScalar(text)
		v.texts = append(v.texts, text)
	}
	if path == "" {
		return v, nil
	}

	err := v.readFile()
	if e, ok := errors.AsType[*config.Error](err); ok {
		e.Path = path
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return v, nil
}

func (v *Vars) readFile() error {
	f, err := os.Open(v.path)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}
	v.isClosed = v.isClosed || closedfile.HasClosedMode(info.Mode())
	text, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return err
	}
	return v.parse(text)
}

// parse reads the content of a file. Its error is a *config.Error.
func (v *Vars) parse(text []byte) error {
	if len(text) > MaxFile {
		return &config.Error{Err: fmt.Errorf("the file is larger than %d MiB", MaxFile>>20)}
	}
	root, err := config.Document(text)
	if err != nil {
		return err
	}
	if root == nil { // A program that has failed leaves such a pipe or file behind.
		return &config.Error{Err: errors.New("the file is empty; expected the keys all, groups or machines")}
	}

	r := varsReader{values: make(map[*yaml.Node]any)}
	sections, err := r.listPairs(root)
	for i := 0; err == nil && i < len(sections); i++ {
		switch p := sections[i]; p.key.Value {
		case "all":
			v.all, err = r.readVariables(p.value)
		case "groups":
			v.groups, err = r.readSection(p.value, func(name string) (string, error) {
				return target.GroupRef(strings.TrimPrefix(name, "@"))
			})
		case "machines":
			v.machines, err = r.readSection(p.value, input.Name)
		default:
			err = errorAtKey(p.key, "unknown; put a variable below one of the keys all, groups and machines")
		}
	}
	v.texts = append(v.texts, r.texts...)
	return err
}

// merge returns the variables of one machine. owner follows a key in messages.
func (v *Vars) merge(machine string, groups memberships, owner string) map[string]any {
	ofGroups := make(map[string]any)
	firstGroup := make(map[string]string)
	for _, group := range groups.certain[machine] {
		for key, value := range v.groups[group] {
			if firstGroup[key] == "" {
				firstGroup[key] = group
				ofGroups[key] = value
			} else if !reflect.DeepEqual(ofGroups[key], value) {
				ofGroups[key] = refuse(".vars.%s%s differs between the groups %s and %s in %s; make it equal, or set "+
					"it for the machine", key, owner, firstGroup[key], group, v.path)
			}
		}
	}
	for _, group := range groups.undecided[machine] {
		for key := range v.groups[group] {
			ofGroups[key] = refuse(".vars.%s%s is unknown, because a sub-overlord did not answer for @%s", key, owner, group)
		}
	}

	merged := make(map[string]any)
	for _, level := range []map[string]any{v.all, ofGroups, v.machines[machine], v.given} {
		maps.Copy(merged, level)
	}
	maps.DeleteFunc(merged, func(_ string, value any) bool { return value == nil })
	return merged
}

// varsReader converts YAML. It reads an anchor once, so that aliases cannot multiply the work.
type varsReader struct {
	values map[*yaml.Node]any // The value is nil while the node is being read.
	merged int                // merged counts the entries that merge keys have copied.
	texts  []string
}

type pair struct{ key, value *yaml.Node }

// errorAt shows no value, which may be a secret.
func errorAt(n *yaml.Node, text string) error {
	return &config.Error{Line: n.Line, Err: errors.New(text)}
}

func errorAtKey(key *yaml.Node, text string) error {
	return &config.Error{Line: key.Line, Key: fmt.Sprintf("%.60s", key.Value), Err: errors.New(text)}
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Alias != nil {
		return n.Alias
	}
	return n
}

func isEmpty(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

// listPairs returns the entries of a mapping, which may be empty.
func (r *varsReader) listPairs(n *yaml.Node) (pairs []pair, _ error) {
	if n = resolveAlias(n); n.Kind != yaml.MappingNode && !isEmpty(n) {
		return nil, errorAt(n, "expected lines of KEY: VALUE, with a space after the colon")
	}

	lines := make(map[string]int)
	for entry := range slices.Chunk(n.Content, 2) {
		key := entry[0]
		switch pasted := input.Pasted(key.Value); {
		case key.Kind != yaml.ScalarNode:
			return nil, errorAt(key, "expected a name as the key; variables are not templates, so {{ }} is only text, "+
				"and needs quotes")
		case pasted != "":
			return nil, errorAtKey(key, "it contains "+pasted+"; retype it")
		case lines[key.Value] > 0:
			return nil, errorAtKey(key, fmt.Sprint("duplicate key; it is also in line ", lines[key.Value]))
		}
		lines[key.Value] = key.Line
		pairs = append(pairs, pair{key: key, value: entry[1]})
	}
	return pairs, nil
}

// readSection reads the variables of groups or machines. parseName returns the usual form of a name.
func (r *varsReader) readSection(n *yaml.Node, parseName func(string) (string, error)) (map[string]map[string]any, error) {
	pairs, err := r.listPairs(n)
	if err != nil {
		return nil, err
	}

	section := make(map[string]map[string]any, len(pairs))
	for _, p := range pairs {
		name, err := parseName(p.key.Value)
		if err != nil {
			return nil, errorAtKey(p.key, err.Error())
		}
		if section[name] != nil {
			return nil, errorAtKey(p.key, "duplicate name")
		}
		if section[name], err = r.readVariables(p.value); err != nil {
			return nil, err
		}
	}
	return section, nil
}

func (r *varsReader) readVariables(n *yaml.Node) (map[string]any, error) {
	pairs, err := r.listPairs(n)
	if err != nil {
		return nil, err
	}

	m := make(map[string]any, len(pairs))
	for _, p := range pairs {
		value, err := r.readValue(p.value)
		if err == nil && p.key.ShortTag() == "!!merge" {
			err = r.mergeInto(m, value, p.key)
		} else {
			m[p.key.Value] = value
		}
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}

// mergeInto adds those entries of a mapping, or of a list of mappings, that m lacks.
func (r *varsReader) mergeInto(m map[string]any, value any, key *yaml.Node) error {
	sources, isList := value.([]any)
	if !isList {
		sources = []any{value}
	}
	for _, source := range sources {
		entries, isMapping := source.(map[string]any)
		if !isMapping {
			return errorAtKey(key, "expected the alias of a mapping, such as *defaults")
		}
		if r.merged += len(entries) + 1; r.merged > config.MaxSize {
			return errorAtKey(key, "YAML aliases expand to too many values")
		}
		for name, v := range entries {
			if _, isSet := m[name]; !isSet {
				m[name] = v
			}
		}
	}
	return nil
}

func (r *varsReader) readValue(n *yaml.Node) (value any, err error) {
	if n = resolveAlias(n); n.Kind == yaml.ScalarNode {
		r.texts = append(r.texts, n.Value)
		return readScalar(n)
	}
	if known, wasMet := r.values[n]; wasMet && known == nil {
		return nil, errorAt(n, "this value contains an alias of itself")
	} else if wasMet {
		return known, nil
	}

	r.values[n] = nil
	if n.Kind == yaml.SequenceNode {
		value, err = r.readList(n)
	} else {
		value, err = r.readVariables(n)
	}
	r.values[n] = value
	return value, err
}

func (r *varsReader) readList(n *yaml.Node) ([]any, error) {
	list := make([]any, len(n.Content))
	for i, item := range n.Content {
		var err error
		if list[i], err = r.readValue(item); err != nil {
			return nil, err
		}
		if list[i] == nil {
			return nil, errorAt(item, "an entry of the list is empty")
		}
	}
	return list, nil
}

func readScalar(n *yaml.Node) (any, error) {
	switch {
	case isEmpty(n):
		return nil, nil
	case n.Style == 0:
		return parseScalar(n.Value), nil
	case n.ShortTag() != "!!str":
		return nil, errorAt(n, "YAML tags such as !!int are not supported; remove the tag")
	}
	return n.Value, nil
}
