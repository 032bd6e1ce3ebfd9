package module

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dominion/internal/text/input"
	"dominion/internal/text/plainjson"
)

// ParseArgs turns the words of a command line into a JSON object of arguments
// that Validate accepts:
//
//   - name=VALUE sets the field of that name. If no such field is declared, the word is an ordinary
//     value, unless it is a misspelt dry_run. For a list or a map (env=KEY=VALUE), each repetition adds an entry.
//   - Every other word sets the next field, in the schema's order, that was not set by name. Maps are
//     skipped. A list takes all remaining words.
//
// Values may have every form of docs/reference/values.md. The error is a *call.Error with code Invalid.
func ParseArgs(schema Schema, words []string) ([]byte, error) {
	s, err := newSpec(&schema)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrSchema, err)
	}
	values := make([]any, len(s.fields))
	var rest []string
	for _, w := range words {
		name, text, found := strings.Cut(w, "=")
		i, declared := s.index[name]
		if !found || !declared {
			if s.misspeltDryRun(name, text) {
				return nil, s.invalid("no field %s; use dry_run=%s, or name the field that this value is for",
					quote(name), text)
			}
			rest = append(rest, w)
			continue
		}
		if err := s.addWord(values, i, text); err != nil {
			return nil, err
		}
	}
	if err := s.positional(values, rest); err != nil {
		return nil, err
	}
	return s.checkedObject(values)
}

// misspeltDryRun reports whether a word such as dry-run=true was meant for the field dry_run. As the value of
// another field it would turn a dry run into a real one.
func (s *spec) misspeltDryRun(name, text string) bool {
	_, has := s.index["dry_run"]
	_, notBool := input.Bool(text)
	return has && notBool == nil && strings.HasPrefix(strings.ToLower(name), "dry") && !strings.Contains(name, " ")
}

// checkedObject encodes the values, and validates the result.
func (s *spec) checkedObject(values []any) ([]byte, error) {
	b, err := s.object(values)
	if err != nil {
		return nil, err
	}
	if _, err := s.decode(b); err != nil {
		return nil, err
	}
	return b, nil
}

func (s *spec) positional(values []any, words []string) error {
	for i := range s.fields {
		if len(words) == 0 {
			return nil
		}
		f := &s.fields[i]
		if values[i] != nil || f.Type == "map[string]string" {
			continue
		}
		take := 1
		if f.Type == "[]string" || f.Type == typeAnyList {
			take = len(words)
		}
		for _, w := range words[:take] {
			if isNamed(w) && !f.Secret && !s.takesWord(i, w) {
				const text = "; nor is the word a value for the next field, %s, which takes %s"
				return s.refuseName(w, fmt.Sprintf(text, f.Name, f.wants()))
			}
			if err := s.addWord(values, i, w); err != nil {
				return err
			}
		}
		words = words[take:]
	}
	if len(words) > 0 && isNamed(words[0]) {
		return s.refuseName(words[0], "")
	}
	if len(words) > 0 {
		return s.invalid("too many arguments: no field is left for %s; %s", quote(words[0]), s.known())
	}
	return nil
}

// isNamed reports whether a word has the form name=VALUE.
func isNamed(word string) bool {
	name, _, found := strings.Cut(word, "=")
	return found && name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz_-") == ""
}

// takesWord reports whether a word could be the value of field i, or entries of it.
func (s *spec) takesWord(i int, word string) bool {
	f, values := &s.fields[i], make([]any, len(s.fields))
	err := s.addWord(values, i, word)
	if err != nil {
		return false
	}
	switch v := values[i].(type) {
	case string:
		return f.holds(v)
	case []string:
		return !slices.ContainsFunc(v, func(entry string) bool { return !f.textHolds(entry) })
	}
	return true
}

// refuseName returns the error for a word that names an unknown field.
func (s *spec) refuseName(word, more string) error {
	name, _, _ := strings.Cut(word, "=")
	return s.invalid("unknown field %s; %s%s", quote(name), s.known(), more)
}

// addWord parses one word and adds it to field i.
func (s *spec) addWord(values []any, i int, word string) error {
	f := &s.fields[i]
	if f.Type == typeAny || f.Type == typeAnyList {
		return s.addAnyWord(values, i, word)
	}
	if f.Type == "map[string]string" {
		m, _ := values[i].(map[string]string)
		if m == nil {
			m = map[string]string{}
		}
		k, v, found := strings.Cut(word, "=")
		if _, twice := m[k]; twice || !found || !utf8.ValidString(word) {
			return s.refuse(f, word)
		}
		m[k] = v
		values[i] = m
		return nil
	}
	v, ok := f.parseWritten(word)
	if !ok {
		return s.refuse(f, word)
	}
	if f.Type == "[]string" {
		list, _ := values[i].([]string)
		values[i] = append(list, f.entries(word)...)
		return nil
	}
	if values[i] != nil {
		return s.invalid("field %q is specified twice", f.Name)
	}
	values[i] = v
	return nil
}

// object encodes the values as a JSON object, in the schema's order.
func (s *spec) object(values []any) ([]byte, error) {
	b := []byte{'{'}
	for i, v := range values {
		if v == nil {
			continue
		}
		if d, ok := v.(time.Duration); ok {
			v = d.String()
		}
		enc, err := plainjson.Marshal(v)
		if err != nil {
			return nil, s.invalid("field %q: %v", s.fields[i].Name, err)
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(b, '"')
		b = append(b, s.fields[i].Name...)
		b = append(b, '"', ':')
		b = append(b, enc...)
	}
	return append(b, '}'), nil
}
