package funcd

import (
	"fmt"
	"math"
	"strings"

	"dominion/internal/func/xmlrpc"
)

// Args reads the arguments of a call with Func's shape. Func's command line sends only strings, so they
// are converted to numbers and booleans as needed. A failed conversion is an *Exception, as in Python. A
// nil counts as omitted.
type Args []any

// Has reports whether argument i was given.
func (a Args) Has(i int) bool { return i < len(a) && a[i] != nil }

// Text returns argument i as Python's str() would, or other if it was omitted.
func (a Args) Text(i int, other string) string {
	if !a.Has(i) {
		return other
	}
	return text(a[i])
}

// Int returns argument i as a whole number.
func (a Args) Int(i, other int) (int, error) {
	if !a.Has(i) {
		return other, nil
	}
	f, err := asFloat(a[i])
	if err != nil || f != math.Trunc(f) || math.Abs(f) > 1<<53 {
		return 0, &Exception{"exceptions.ValueError", fmt.Sprintf("invalid literal for int(): %.60q", text(a[i]))}
	}
	return int(f), nil
}

// Float returns argument i as a number.
func (a Args) Float(i int, other float64) (float64, error) {
	if !a.Has(i) {
		return other, nil
	}
	return asFloat(a[i])
}

// Bool returns argument i as a boolean. The strings "", 0, false, f, no, n, off and none are false, in any
// case. Every other string is true.
func (a Args) Bool(i int, other bool) bool {
	if !a.Has(i) {
		return other
	}
	switch v := a[i].(type) {
	case bool:
		return v
	case int:
		return v != 0
	case xmlrpc.Long:
		return v != 0
	case float64:
		return v != 0
	case string:
		switch strings.ToLower(strings.TrimSpace(v)) {
		case "", "0", "false", "f", "no", "n", "off", "none":
			return false
		}
	}
	return true
}

// Bytes returns the bytes of argument i, a Binary or a string. It is nil only for an omitted argument.
func (a Args) Bytes(i int) []byte {
	if !a.Has(i) {
		return nil
	}
	if b, ok := a[i].([]byte); ok && b != nil {
		return b
	}
	return []byte(text(a[i]))
}

// Texts returns argument i as a list of strings. A value that is not a list becomes its only element.
func (a Args) Texts(i int) []string {
	if !a.Has(i) {
		return nil
	}
	list, ok := a[i].([]any)
	if !ok {
		return []string{text(a[i])}
	}
	return texts(list)
}

// Rest returns all arguments from i on as texts, for a method that takes any number.
func (a Args) Rest(i int) []string {
	if i >= len(a) {
		return nil
	}
	return texts(a[i:])
}

func texts(list []any) []string {
	out := make([]string, len(list))
	for i, v := range list {
		out[i] = text(v)
	}
	return out
}

// Map returns argument i as a map of strings, or nil if it is not a struct.
func (a Args) Map(i int) map[string]string {
	if !a.Has(i) {
		return nil
	}
	m, ok := a[i].(map[string]any)
	if !ok {
		return nil
	}
	out := make(map[string]string, len(m))
	for k, v := range m {
		out[k] = text(v)
	}
	return out
}
