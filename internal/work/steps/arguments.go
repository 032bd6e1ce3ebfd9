package steps

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/errtext"
	"dominion/internal/text/input"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// words holds the values of a method's fields, as they would be typed after dominion call.
type words map[string][]string

// readKind sets a step's method, and returns the arguments that its kind implies.
func (r *fileReader) readKind(s *Step, kind string, m mapping) (words, error) {
	if kind == "run" && m[kind].Kind == yaml.SequenceNode {
		s.Call = "command.run"
		argv, err := r.readWords(m[kind], module.Field{Type: "[]string"})
		return words{"argv": argv}, err
	}
	text, err := r.readText(m[kind])
	if err != nil {
		return nil, err
	}
	switch kind {
	case "run":
		s.Call = "command.shell"
		return words{"script": {text}}, nil
	case "script":
		s.Call = callargs.MethodScript
		return r.addScript(text)
	case "copy":
		s.Call = callargs.MethodPut
		to, err := r.readText(m["to"])
		if err != nil {
			return nil, fmt.Errorf("to: %w", err)
		}
		return beginCopy(text, to)
	}
	s.Call = input.Lower(text)
	return words{}, r.findMethod(s.Call)
}

// readArguments joins the key with, which may be nil, to the implied arguments.
func (r *fileReader) readArguments(step, with *yaml.Node, method string, implied words) ([]byte, error) {
	fields, known := make(map[string]module.Field), []string{}
	for _, v := range r.methods.Find(method) {
		for _, f := range v.Fields {
			isOpen := implied[f.Name] == nil || f.Name == "interpreter" || f.Name == "checksum"
			if _, seen := fields[f.Name]; !seen && isOpen {
				fields[f.Name], known = f, append(known, f.Name)
			}
		}
	}
	var given mapping
	var err error
	if with != nil {
		if given, err = readMapping(with, known); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if implied[name], err = r.readWords(given[name], fields[name]); err != nil {
			return nil, mistakeAt(given[name], name, err)
		}
	}
	var typed []string
	for _, name := range slices.Sorted(maps.Keys(implied)) {
		for _, word := range implied[name] {
			typed = append(typed, name+"="+word)
		}
	}
	args, err := module.ParseArgsOf(r.methods.Find(method), typed)
	if err == nil {
		args, err = callargs.AddDefaults(method, args)
	}
	if err != nil {
		_, rest, _ := strings.Cut(err.Error(), errtext.BeforeField)
		if name, _, _ := strings.Cut(rest, `"`); given[name] != nil {
			step = given[name]
		}
		return nil, mistakeAt(step, "", err)
	}
	return args, nil
}

func (r *fileReader) readWords(n *yaml.Node, f module.Field) (out []string, err error) {
	items, prefixes := []*yaml.Node{n}, []string{""}
	switch {
	case n.Kind != yaml.ScalarNode && f.Type == "any":
		var value any
		if err := n.Decode(&value); err != nil {
			return nil, err
		}
		text, err := callargs.Encode(value)
		return []string{string(text)}, err
	case n.Kind == yaml.SequenceNode && strings.HasPrefix(f.Type, "[]"):
		if items, prefixes = n.Content, make([]string, len(n.Content)); len(items) == 0 {
			return nil, errors.New("the list is empty") // For some methods that would mean all.
		}
	case n.Kind == yaml.MappingNode && strings.HasPrefix(f.Type, "map["):
		items, prefixes = nil, nil
		for pair := range slices.Chunk(n.Content, 2) {
			items, prefixes = append(items, pair[1]), append(prefixes, pair[0].Value+"=")
		}
	}
	for i, item := range items {
		text, err := r.readText(item)
		if err != nil {
			return nil, err
		}
		out = append(out, prefixes[i]+text)
	}
	return out, nil
}
