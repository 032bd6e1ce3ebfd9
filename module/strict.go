package module

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"dominion/call"
	"dominion/internal/text/input"
)

// decode checks a JSON object of arguments and returns one value per field, nil if it is missing. Unlike
// encoding/json, it matches names exactly, and refuses unknown and duplicate names, null, invalid UTF-8,
// lone surrogates and trailing data.
func (s *spec) decode(args []byte) ([]any, error) {
	values := make([]any, len(s.fields))
	if len(args) > call.MaxArgs {
		return nil, s.invalid("the arguments are too large: %d bytes (the limit is %d)", len(args), call.MaxArgs)
	}
	if len(args) > 0 && string(args) != "{}" {
		if err := checkText(args); err != nil {
			return nil, s.invalid("arguments: %v", err)
		}
		list, problem := members(args)
		if problem != "" {
			return nil, s.invalid("arguments: %s", problem)
		}
		for _, m := range list {
			i, ok := s.index[m.name]
			if !ok {
				return nil, s.noField(m.name)
			}
			f := &s.fields[i]
			v, ok := f.value(m.value)
			if !ok && kindOf(m.value) == '"' && !f.Secret {
				const text = "field %q: got the string %s; expected %s"
				return nil, s.invalid(text, f.Name, quote(unquote(m.value)), f.wants())
			}
			if !ok || !f.holds(v) {
				return nil, s.refuse(f, unquote(m.value))
			}
			values[i] = v
		}
	}
	for i := range s.fields {
		if f := &s.fields[i]; f.Required && values[i] == nil {
			return nil, s.invalid("field %q is missing; see: dominion modules %s", f.Name, s.method)
		}
	}
	return values, nil
}

// value reads the JSON of one field.
func (f *fieldSpec) value(raw json.RawMessage) (any, bool) {
	kind := kindOf(raw)
	switch f.Type {
	case "string":
		var s string
		v, ok := decodeInto(raw, &s, func() any { return s })
		return v, ok && kind == '"'
	case "bytes":
		return bytesValue(raw)
	case "bool":
		return kind == 't', kind == 't' || kind == 'f'
	case "int":
		v, err := strconv.ParseInt(string(raw), 10, 64)
		return v, err == nil
	case "float":
		v, err := strconv.ParseFloat(string(raw), 64)
		return v, err == nil && kind == '0'
	case "duration":
		var s string
		if kind != '"' || json.Unmarshal(raw, &s) != nil {
			return nil, false
		}
		v, err := time.ParseDuration(s)
		return v, err == nil
	case "[]string":
		return listValue(raw)
	case "map[string]string":
		return mapValue(raw)
	case typeAnyList:
		return raw, kind == '['
	}
	return raw, kind != 'n' // only the machine knows this type
}

func listValue(raw []byte) (any, bool) {
	var elements []json.RawMessage
	if kindOf(raw) != '[' || json.Unmarshal(raw, &elements) != nil {
		return nil, false
	}
	out := make([]string, len(elements))
	for i, e := range elements {
		if kindOf(e) != '"' || json.Unmarshal(e, &out[i]) != nil {
			return nil, false
		}
	}
	return out, true
}

func mapValue(raw []byte) (any, bool) {
	list, problem := members(raw)
	if problem != "" {
		return nil, false
	}
	out := make(map[string]string, len(list))
	for _, m := range list {
		var s string
		if kindOf(m.value) != '"' || json.Unmarshal(m.value, &s) != nil {
			return nil, false
		}
		out[m.name] = s
	}
	return out, true
}

// kindOf classifies a valid JSON value by its first byte: { [ " t f n, or 0 for any number.
func kindOf(raw []byte) byte {
	if len(raw) == 0 {
		return 'n'
	}
	switch c := raw[0]; c {
	case '{', '[', '"', 't', 'f', 'n':
		return c
	}
	return '0'
}

type member struct {
	name  string
	value json.RawMessage
}

// members splits an object of valid JSON into its members, in order. problem is empty on success.
func members(raw []byte) (list []member, problem string) {
	dec := json.NewDecoder(bytes.NewReader(raw))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return nil, "expected a JSON object"
	}
	seen := map[string]bool{}
	for dec.More() {
		t, err := dec.Token()
		name, ok := t.(string)
		if err != nil || !ok {
			return nil, "not JSON"
		}
		if seen[name] {
			return nil, fmt.Sprintf("%s appears twice", quote(name))
		}
		seen[name] = true
		var v json.RawMessage
		if err := dec.Decode(&v); err != nil {
			return nil, "not JSON"
		}
		list = append(list, member{name, v})
	}
	return list, ""
}

// checkText refuses what encoding/json would silently repair, or report without a position: bad UTF-8, bad
// syntax, lone surrogates.
func checkText(b []byte) error {
	if err := input.CheckJSONText(b); err != nil {
		return err
	}
	if !json.Valid(b) {
		return fmt.Errorf("not JSON: %w", input.CheckJSON(b))
	}
	return nil
}
