package funccmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/front/funccall"
	"dominion/internal/func/python"
	"dominion/internal/text/input"
)

// transmission is the call that an input document of func-transmit describes.
type transmission struct {
	clients string // a target
	module  string // empty for a method of Func's client
	method  string
	args    []any
	async   bool
}

// transmitKeys are the keys of a document. Func ignored all others, so a misspelt clients meant every machine.
var transmitKeys = []string{"clients", "module", "method", "parameters", "async", "nforks"}

// parseTransmission reads a document of func-transmit, and refuses it unless every key is understood.
func parseTransmission(text []byte, format funccall.Format) (transmission, error) {
	r := transmission{clients: "*"}
	var doc any
	var err error
	if format == funccall.YAML {
		doc, err = python.ReadYAML(text, "clients")
	} else if doc, err = python.ReadJSON(text); err == nil {
		err = refuseRepeatedKeys(text)
	}
	if err != nil {
		return r, err
	}
	keys, ok := doc.(map[string]any)
	if !ok {
		return r, fmt.Errorf("expected a single object with the keys %s", strings.Join(transmitKeys, ", "))
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !slices.Contains(transmitKeys, key) {
			return r, unknownKey(key)
		}
		if err := r.set(key, keys[key]); err != nil {
			return r, fmt.Errorf("%s: %w", key, err)
		}
	}
	if r.method == "" {
		return r, errors.New("method: a value is required, such as run for the command module")
	}
	return r, nil
}

// set takes the value of one key. Except for clients, null means the default.
func (r *transmission) set(key string, v any) (err error) {
	switch {
	case key == "clients":
		r.clients, err = clientsOf(v)
	case v == nil:
	case key == "module":
		r.module, err = nameOf(v)
	case key == "method":
		r.method, err = nameOf(v)
	case key == "async":
		r.async, err = asyncOf(v)
	case key == "nforks":
		if _, nerr := strconv.ParseUint("0"+textOf(v), 10, 32); nerr != nil {
			err = fmt.Errorf("expected a number, found %.60s", python.JSON(v))
		}
	default:
		var isList bool
		if r.args, isList = v.([]any); !isList {
			r.args = []any{v}
		}
	}
	return err
}

// clientsOf joins a target, or a list of targets, into one.
func clientsOf(v any) (string, error) {
	list, ok := v.([]any)
	if !ok {
		list = []any{v}
	}
	var targets []string
	for _, item := range list {
		switch item.(type) {
		case nil, string, int:
			targets = append(targets, textOf(item))
		default:
			return "", fmt.Errorf(`expected a quoted target such as "web*", or a list of targets, found %.60s`, python.JSON(item))
		}
	}
	return joinTargets(targets)
}

func nameOf(v any) (string, error) {
	name, ok := v.(string)
	if !ok {
		return "", fmt.Errorf("expected a name, found %.60s", python.JSON(v))
	}
	return strings.TrimSpace(name), nil
}

// asyncOf reads yes or no. Func also took the first letters, and an empty text for no.
func asyncOf(v any) (bool, error) {
	word := strings.ToLower(textOf(v))
	switch word {
	case "", "f", "n":
		return false, nil
	case "t", "y":
		return true, nil
	}
	yes, err := input.Bool(word)
	if err != nil {
		return false, fmt.Errorf("expected true, false, yes or no, found %.60s", python.JSON(v))
	}
	return yes, nil
}

// refuseRepeatedKeys checks the top level of valid JSON, where the last of two clients would win in silence.
func refuseRepeatedKeys(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	if first, err := d.Token(); err != nil || first != json.Delim('{') {
		return err
	}
	seen := make(map[json.Token]bool)
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		if seen[key] {
			return fmt.Errorf("the key %.60q appears twice", key)
		}
		seen[key] = true
		if err := d.Decode(new(json.RawMessage)); err != nil {
			return err
		}
	}
	return nil
}

// otherKeys are the words that similar programs use for the keys.
var otherKeys = map[string]string{
	"host": "clients", "hosts": "clients", "minion": "clients", "minions": "clients", "machines": "clients", "target": "clients", "targets": "clients",
	"arg": "parameters", "args": "parameters", "arguments": "parameters", "params": "parameters",
}

func unknownKey(key string) error {
	return fmt.Errorf("unknown key %.60q; %s", key, input.Hint(cmp.Or(otherKeys[strings.ToLower(key)], key), transmitKeys))
}
