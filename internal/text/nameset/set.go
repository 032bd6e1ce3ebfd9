package nameset

import (
	"slices"

	"dominion/target"
)

// Set is an immutable set of machines' names. Its text is folded, as in web[1-3]. The zero value is empty.
type Set struct{ sorted []string }

// Of returns the set of some names. It keeps a list that is sorted and has no repeats, which must not change then.
func Of(names ...string) Set {
	for i := 1; i < len(names); i++ {
		if names[i-1] >= names[i] {
			return Set{Sort(slices.Clone(names))}
		}
	}
	return Set{names}
}

// List returns the sorted names. The caller must not change them.
func (s Set) List() []string { return slices.Clip(s.sorted) }

// Len returns the number of names.
func (s Set) Len() int { return len(s.sorted) }

// Has reports whether the set has a name.
func (s Set) Has(name string) bool { return Contains(s.sorted, name) }

// Equal reports whether two sets have the same names.
func (s Set) Equal(other Set) bool { return slices.Equal(s.sorted, other.sorted) }

// With returns the set with more names.
func (s Set) With(names ...string) Set { return Of(append(s.List(), names...)...) }

// Without returns the names that another set lacks.
func (s Set) Without(other Set) Set { return Set{Subtract(s.sorted, other.sorted)} }

// Intersect returns the names that both sets have.
func (s Set) Intersect(other Set) Set { return Set{Intersect(s.sorted, other.sorted)} }

// String returns the folded names.
func (s Set) String() string { return target.Fold(s.sorted) }

// MarshalText implements encoding.TextMarshaler.
func (s Set) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler, within the limits of target.Unfold.
func (s *Set) UnmarshalText(text []byte) error {
	names, err := target.Unfold(string(text))
	*s = Of(names...)
	return err
}
