// Package label defines labels: the keys and values that operators give machines.
package label

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dominion/internal/text/lazyregexp"
)

// The limits of labels.
const (
	MaxKey     = 63  // It counts bytes.
	MaxValue   = 255 // It counts bytes.
	PerMachine = 64
)

// Prefix comes before a key in conditions, columns and stages.
const Prefix = "labels."

// Set holds the labels of one machine. A Set that is shared is never changed.
type Set map[string]string

var keyShape = lazyregexp.New(`^[a-z][a-z0-9_]*$`)

// CheckKey accepts only the keys that a condition can name as labels.KEY.
func CheckKey(key string) error {
	switch {
	case len(key) > MaxKey:
		return fmt.Errorf("the key %.20q… is too long: %d bytes (the limit is %d)", key, len(key), MaxKey)
	case slices.Contains([]string{"in", "true", "false", "null"}, key):
		return fmt.Errorf("%q is a reserved word in conditions, so it cannot be a key", key)
	case keyShape().MatchString(key):
		return nil
	}
	advice := "use lower-case letters, digits and underscores, and begin with a letter"
	if plain := plainKey(key); keyShape().MatchString(plain) {
		advice = "use " + plain
	} else if strings.Contains(key, "=") {
		advice = "give only the key, without =VALUE"
	}
	return fmt.Errorf("%q is not a valid label key; %s", key, advice)
}

// plainKey turns a heading such as "Cost centre" into a key.
func plainKey(text string) string {
	return strings.NewReplacer(" ", "_", "-", "_", ".", "_", "/", "_").Replace(strings.ToLower(text))
}

// Check validates one label.
func Check(key, value string) error {
	switch err := CheckKey(key); {
	case err != nil:
		return err
	case value == "":
		return fmt.Errorf("the label %s has no value; to remove it: dominion label remove TARGET %[1]s", key)
	case len(value) > MaxValue:
		return fmt.Errorf("the value of %s is too long: %d bytes (the limit is %d)", key, len(value), MaxValue)
	case !utf8.ValidString(value):
		return fmt.Errorf("the value of %s is not UTF-8", key)
	case strings.TrimSpace(value) != value, strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }):
		return fmt.Errorf("the value %q of %s contains an invisible character, or begins or ends with a space",
			value, key)
	}
	return nil
}

// Check validates all labels, and their number.
func (s Set) Check() error {
	if len(s) > PerMachine {
		return fmt.Errorf("too many labels: %d (the limit is %d per machine)", len(s), PerMachine)
	}
	for _, key := range s.Keys() {
		if err := Check(key, s[key]); err != nil {
			return err
		}
	}
	return nil
}

// Parse reads words of the form KEY=VALUE.
func Parse(words []string) (Set, error) {
	s := make(Set, len(words))
	for _, word := range words {
		key, value, ok := strings.Cut(word, "=")
		if !ok {
			return nil, fmt.Errorf("%.80q is not a valid label; use KEY=VALUE, such as rack=a3", word)
		}
		if old, repeated := s[key]; repeated && old != value {
			return nil, errors.New("the label " + strconv.Quote(key) + " has two values")
		}
		s[key] = value
	}
	return s, s.Check()
}

// Keys returns the sorted keys.
func (s Set) Keys() []string { return slices.Sorted(maps.Keys(s)) }

// String returns the labels as sorted words. A value that could pass for several labels is quoted.
func (s Set) String() string {
	words := s.Keys()
	for i, key := range words {
		value := s[key]
		if strings.ContainsAny(value, ` "`) {
			value = strconv.Quote(value)
		}
		words[i] = key + "=" + value
	}
	return strings.Join(words, " ")
}

// Merge returns the labels of both sets. For a key that both have, the value of strong wins. The result may be one of
// the two sets.
func Merge(weak, strong Set) Set {
	switch {
	case len(weak) == 0:
		return strong
	case len(strong) == 0:
		return weak
	}
	both := maps.Clone(weak)
	maps.Copy(both, strong)
	return both
}
