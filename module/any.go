package module

import (
	"encoding/json"
	"unicode/utf8"

	"dominion/internal/text/input"
)

// The input types of a site's Func module, whose methods take values of every type. Such a field's Unit is int,
// float, bool, list or map. It only says how to read a word of a command line, which is a text otherwise.
const (
	typeAny     = "any"
	typeAnyList = "[]any"
)

// addAnyWord parses one word for field i, whose type is typeAny or typeAnyList.
func (s *spec) addAnyWord(values []any, i int, word string) error {
	f := &s.fields[i]
	v, ok := anyWord(f.Unit, word)
	switch {
	case !ok:
		return s.refuse(f, word)
	case f.Type == typeAnyList:
		list, _ := values[i].([]any)
		values[i] = append(list, v)
	case values[i] != nil:
		return s.invalid("field %q is specified twice", f.Name)
	default:
		values[i] = v
	}
	return nil
}

func anyWord(unit, word string) (any, bool) {
	if !utf8.ValidString(word) {
		return nil, false
	}
	switch unit {
	case "int", "bool":
		return (&fieldSpec{Field: Field{Type: unit}}).parseWritten(word)
	case "float":
		v, err := input.Number(word)
		text, _ := json.Marshal(v)
		if _, whole := json.Number(text).Int64(); whole == nil {
			text = append(text, ".0"...) // Python would read an int
		}
		return json.RawMessage(text), err == nil
	case "list":
		if kindOf([]byte(word)) != '[' {
			return append([]string{}, input.List(word)...), true
		}
		return json.RawMessage(word), json.Valid([]byte(word))
	case "map":
		return json.RawMessage(word), kindOf([]byte(word)) == '{' && json.Valid([]byte(word))
	}
	return word, true
}

// anyWants describes the words that anyWord accepts.
var anyWants = map[string]string{
	"": "a value", "int": "a whole number", "float": "a number", "bool": "true or false",
	"list": `a list such as a,b or ["a", 2]`, "map": `a JSON object such as {"a": 2}`,
}
