package assistant

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"dominion/call"
	"dominion/internal/text/input"
)

// describeArguments returns the JSON schema of a tool's arguments. A field without omitempty is required.
func describeArguments[In any]() *jsonschema.Schema {
	schema, err := jsonschema.For[In](nil)
	if err != nil {
		panic(err) // A tool's struct has a field that JSON cannot express.
	}
	dropNullTypes(schema)
	return schema
}

// dropNullTypes gives lists and optional values a single type, since some models refuse a tool that has a list of types.
func dropNullTypes(s *jsonschema.Schema) {
	if s == nil {
		return
	}
	if len(s.Types) == 2 && s.Types[0] == "null" {
		s.Type, s.Types = s.Types[1], nil
	}
	dropNullTypes(s.Items)
	for _, property := range s.Properties {
		dropNullTypes(property)
	}
}

// decodeArguments reads a tool's arguments into a struct. Numbers in free-form values keep all their digits. The error
// has the code Invalid.
func decodeArguments(raw json.RawMessage, schema *jsonschema.Schema, to any) error {
	if len(raw) == 0 {
		raw = json.RawMessage("{}")
	}
	if err := input.CheckJSONText(raw); err != nil {
		return call.Errorf(call.Invalid, "the arguments: %v", err)
	}
	var given map[string]any
	if json.Unmarshal(raw, &given) != nil {
		return call.Errorf(call.Invalid, "the arguments must be a JSON object")
	}
	if err := checkNames(given, schema); err != nil {
		return err
	}

	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	err := decoder.Decode(to)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		name := e.Field[strings.LastIndexByte(e.Field, '.')+1:]
		return call.Errorf(call.Invalid, "the argument %s has the wrong type: got %.40s, expected %s",
			name, e.Value, describeType(e.Type))
	}
	return err
}

func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string in quotes"
	case reflect.Int:
		return "a whole number without quotes"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice:
		return "an array"
	}
	return "an object"
}

// checkNames refuses unknown and missing arguments, also in nested objects. An ignored argument could widen an order.
func checkNames(value any, schema *jsonschema.Schema) error {
	if list, isList := value.([]any); isList && schema.Items != nil {
		for _, item := range list {
			if err := checkNames(item, schema.Items); err != nil {
				return err
			}
		}
	}
	given, isObject := value.(map[string]any)
	if schema.Properties == nil || !isObject && value != nil {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(given)) {
		property := schema.Properties[name]
		if property == nil {
			known := slices.Sorted(maps.Keys(schema.Properties))
			return call.Errorf(call.Invalid, "unknown argument %.60q; the valid arguments are %s", name,
				strings.Join(known, ", "))
		}
		if err := checkNames(given[name], property); err != nil {
			return err
		}
	}
	for _, name := range schema.Required {
		if text, isText := given[name].(string); given[name] == nil || isText && strings.TrimSpace(text) == "" {
			return call.Errorf(call.Invalid, "the argument %s is required: %s", name, schema.Properties[name].Description)
		}
	}
	return nil
}

// parseDuration reads an argument that may be empty.
func parseDuration(name, text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := input.DurationWithUnit(text)
	if err != nil || d <= 0 {
		return 0, call.Errorf(call.Invalid, "%s: got %.40q, expected a duration such as 30s, 10m or 7d", name, text)
	}
	return d, nil
}

// parsePastTime returns Unix milliseconds, or 0 for an empty text.
func parsePastTime(name, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if ago, err := input.DurationWithUnit(text); err == nil && ago > 0 {
		return time.Now().Add(-ago).UnixMilli(), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, call.Errorf(call.Invalid,
		"%s: got %.40q, expected an age such as 2h or 7d, a day in UTC such as 2027-01-05, or an RFC 3339 time",
		name, text)
}
