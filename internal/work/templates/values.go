package templates

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// A value is a string, an int, a float64, a bool, a spelled, a []any, a map[string]any, a partialFacts, a *record or a
// *valueError. Functions also return lists of other types. No function changes a value, because machines share them.

// partialFacts is a mapping of facts from a machine that could not gather all. A key that it lacks is unknown.
type partialFacts map[string]any

var errPartial = refuse("the machine could not gather all facts, so they cannot be used as a whole; see its facts.problems")

// MarshalText refuses to encode facts of which some are lacking.
func (partialFacts) MarshalText() ([]byte, error) { return nil, errPartial }

// checkWhole refuses to list facts of which some are lacking.
func checkWhole(v any) (any, error) {
	if _, isPartial := v.(partialFacts); isPartial {
		return nil, errPartial
	}
	return v, nil
}

// valueError says why a value cannot be used. It also stands in the place of such a value.
type valueError struct {
	text      string
	isMissing bool // isMissing reports whether a default may replace the value.
}

func refuse(format string, args ...any) *valueError {
	return &valueError{text: fmt.Sprintf(format, args...)}
}

func (e *valueError) Error() string { return e.text }

// MarshalText makes the encoding of a list or mapping that contains e fail.
func (e *valueError) MarshalText() ([]byte, error) { return nil, e }

func dropMissing(v any, err error) (any, error) {
	if e, ok := errors.AsType[*valueError](err); ok && e.isMissing {
		return nil, nil
	}
	return v, err
}

// checkUsable returns v, or the error that stands in its place.
func checkUsable(v any) (any, error) {
	if e, isRefused := v.(*valueError); isRefused {
		return nil, e
	}
	return v, nil
}

// lookUpPath follows the keys after the first dot of a path such as .vars.port or $m.name.
func lookUpPath(from any, path string) (any, error) {
	_, keys, hasKey := strings.Cut(path, ".")
	v, err := checkUsable(from)
	for hasKey && err == nil {
		var key string
		key, keys, hasKey = strings.Cut(keys, ".")
		v, err = lookUpKey(v, key)
	}
	if err != nil {
		return nil, explainLookUp(err, from, path)
	}
	return v, nil
}

// lookUpKeys is the function index.
func lookUpKeys(from any, keys ...any) (any, error) {
	v, err := checkUsable(from)
	for _, key := range keys {
		if err == nil {
			v, err = lookUpKey(v, key)
		}
		if err != nil {
			return nil, explainLookUp(err, from, fmt.Sprintf("the entry %#.80v", key))
		}
	}
	return v, err
}

var (
	errMissing = errors.New("is missing")
	errNoEntry = errors.New("cannot be read, because a value on the way is of another type")

	errNotGathered = errors.New("is unknown, because the machine could not gather all facts; see its facts.problems")
)

// explainLookUp turns the errors above into sentences about what was looked up.
func explainLookUp(err error, from any, what string) error {
	isMissing := errors.Is(err, errMissing)
	if !isMissing && !errors.Is(err, errNoEntry) && !errors.Is(err, errNotGathered) {
		return err
	}

	if r, ok := from.(*record); ok && r.isOther {
		what += " of " + r.Name
	}
	e := refuse("%s %v", what, err)
	if isMissing {
		e.isMissing = true
		e.text += "; set it, or add a default: | default VALUE"
	}
	return e
}

func lookUpKey(v, key any) (any, error) {
	name, isName := key.(string)
	switch v := v.(type) {
	case nil:
		return nil, errMissing
	case *record:
		return v.lookUp(name)
	case partialFacts:
		if v[name] == nil {
			return nil, errNotGathered
		}
		return checkUsable(v[name])
	case map[string]any:
		if !isName {
			name = fmt.Sprint(key) // The keys of a file of variables are text, also if they look like numbers.
		}
		if v[name] == nil {
			return nil, errMissing
		}
		return checkUsable(v[name])
	}

	list := reflect.ValueOf(v)
	i, isNumber := key.(int)
	switch {
	case list.Kind() != reflect.Slice || !isNumber:
		return nil, errNoEntry
	case i < 0 || i >= list.Len():
		return nil, errMissing
	}
	return checkUsable(list.Index(i).Interface())
}

// formatOutput returns the text of an action. source is the action as it was written.
func formatOutput(source string, v any) (string, error) {
	return formatValue(v, source)
}

// formatPath is formatOutput for the result of lookUpPath.
func formatPath(from any, path string) (string, error) {
	v, err := lookUpPath(from, path)
	if err != nil {
		return "", err
	}
	return formatValue(v, cmp.Or(path, "the dot"))
}

// formatValue returns the text of a single value. what names the value in an error, and may be empty.
func formatValue(v any, what string) (string, error) {
	what = cmp.Or(what, "an argument")
	switch v := v.(type) {
	case string:
		return v, nil
	case int, bool, spelled:
		return fmt.Sprint(v), nil
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64), nil
	case *valueError:
		return "", v
	case nil:
		return "", refuse("%.80s has no value; add a default: | default VALUE", what)
	case *record:
		return "", refuse("%.80s is a whole machine; for its name, use .name", what)
	}
	return "", refuse("%.80s is a list or a mapping; use range, first, join or toJson", what)
}
