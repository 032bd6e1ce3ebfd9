package module

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/input"
)

// The operator's side converts the forms of package input to plain JSON before it signs. So machines
// read one form only, and older machines understand the order.

// The values of Field.Unit.
const (
	unitPercent = "percent"
	unitBytes   = "bytes"
	unitSeconds = "seconds"
	unitNames   = "names"
)

// parseWritten is parseText for all forms that people write.
func (f *fieldSpec) parseWritten(s string) (any, bool) {
	v, ok := f.parseText(s)
	var err error
	switch {
	case f.Type == "string":
		return f.enumWord(s), ok
	case ok:
		return v, true
	case f.Type == "bool":
		v, err = input.Bool(s)
	case f.Type == "duration":
		v, err = input.Duration(s)
	case f.Type == "int" && f.Unit == unitBytes:
		size, negative := strings.CutPrefix(s, "-") // an offset from the end
		n, err := input.Size(size, 1)
		if negative {
			n = -n
		}
		return n, err == nil
	case f.Type == "int" && f.Unit == "":
		v, err = input.Whole(s)
	case f.Type == "int" || f.Type == "float":
		n, err := f.writtenNumber(s)
		if f.Type == "int" {
			return int64(n), err == nil && n == math.Trunc(n) && math.Abs(n) < 1<<53
		}
		return n, err == nil
	default:
		return nil, false
	}
	return v, err == nil
}

func (f *fieldSpec) writtenNumber(s string) (float64, error) {
	switch f.Unit {
	case unitPercent:
		return input.Percent(s)
	case unitSeconds:
		d, err := input.Duration(s)
		return float64(d) / float64(time.Second), err
	}
	return input.Number(s)
}

// enumWord returns the allowed value that differs from s only in case, or s.
func (f *fieldSpec) enumWord(s string) string {
	same := func(e string) bool { return strings.EqualFold(e, s) }
	if i := slices.IndexFunc(f.Enum, same); i >= 0 && !slices.ContainsFunc(f.Enum[i+1:], same) {
		return f.Enum[i]
	}
	return s
}

// entries returns the list entries that one word stands for. Free text is never split: only names, and a
// word that is invalid whole but valid in parts.
func (f *fieldSpec) entries(word string) []string {
	if f.Unit != unitNames && f.textHolds(word) {
		return []string{word}
	}
	parts := input.List(word)
	for i, part := range parts {
		if parts[i] = f.enumWord(part); !f.textHolds(parts[i]) {
			return []string{word}
		}
	}
	if len(parts) == 0 {
		return []string{word}
	}
	return parts
}

// PlainArgs converts the values in a JSON object of arguments, such as "5min" or "90%", to the forms
// that Validate accepts. versions are those of ParseArgsOf. It returns args itself if they are valid
// already. The error is that of the first version.
func PlainArgs(versions []Schema, args []byte) ([]byte, error) {
	strict := ValidateAny(versions, args)
	if strict == nil {
		return args, nil
	}
	given, problem := members(args)
	if problem != "" || len(args) > call.MaxArgs || checkText(args) != nil {
		return nil, strict
	}
	var first error
	for i := range versions {
		s, err := newSpec(&versions[i])
		if err != nil {
			continue
		}
		plain, err := s.plainObject(given)
		if err == nil {
			return plain, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, cmp.Or(first, strict)
}

func (s *spec) plainObject(given []member) ([]byte, error) {
	values := make([]any, len(s.fields))
	for _, m := range given {
		i, declared := s.index[m.name]
		if !declared {
			return nil, s.noField(m.name)
		}
		f := &s.fields[i]
		v, ok := f.value(m.value)
		words, _ := v.([]string)
		switch kind := kindOf(m.value); {
		case ok && (f.holds(v) || f.Type == "[]string" && len(words) == 0):
			values[i] = v
			continue
		case len(words) > 0:
		case kind == '"' && f.Type != "map[string]string" && (f.Type != "[]string" || f.Unit == unitNames || f.pattern != nil || len(f.Enum) > 0):
			words = make([]string, 1)
			_ = json.Unmarshal(m.value, &words[0]) // checkText has passed it
		case kind == '0' && (f.Type == "duration" || f.Type == "bool"):
			words = []string{string(m.value)}
		default:
			return nil, s.refuse(f, unquote(m.value))
		}
		for _, word := range words {
			if err := s.addWord(values, i, word); err != nil {
				return nil, err
			}
		}
	}
	return s.checkedObject(values)
}
