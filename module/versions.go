package module

import (
	"slices"
	"strings"

	"dominion/call"
)

// Machines may have different versions of a module. The functions of this file take all versions of one
// method, the most common first.

// ParseArgsOf is ParseArgs for a method with several versions. A word name=VALUE counts as a field if any
// version declares it. The first version that declares all such fields and accepts the words wins. A
// machine whose version does not accept the result refuses the call itself.
func ParseArgsOf(versions []Schema, words []string) ([]byte, error) {
	var given []string
	for _, w := range words {
		name, _, found := strings.Cut(w, "=")
		if found && slices.ContainsFunc(versions, func(s Schema) bool { _, ok := s.Field(name); return ok }) {
			given = append(given, name)
		}
	}
	var first error
	for _, s := range versions {
		if slices.ContainsFunc(given, func(name string) bool { _, ok := s.Field(name); return !ok }) {
			continue
		}
		b, err := ParseArgs(s, words)
		if err == nil {
			return b, nil
		}
		if first == nil {
			first = err
		}
	}
	if first == nil {
		first = call.Errorf(call.Invalid, "no machine has a version of the method with all of these fields: %s", strings.Join(given, ", "))
	}
	return nil, first
}

// ValidateAny checks that args pass Schema.Validate for at least one version. It returns the first error.
func ValidateAny(versions []Schema, args []byte) error {
	var first error
	for _, s := range versions {
		err := s.Validate(args)
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
	}
	return first
}
