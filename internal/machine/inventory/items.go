package inventory

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/truncate"
)

// Limits in bytes.
const (
	MaxItems = 640 << 10 // In base64, a section of this size still fits into one call.
	maxText  = 1024      // It limits a name, and a value.
)

// ErrMalformed is wrapped by every error about a machine's report.
var ErrMalformed = errors.New("malformed inventory report")

// Items is the content of a section: lines of a name, a tab and a value, sorted by name. A patch has the same form,
// and its empty values remove names. In JSON it is base64.
type Items string

// NewItems sorts values by name, and makes each text one bounded line.
func NewItems(values map[string]string) (Items, error) {
	clean := make(map[string]string, len(values))
	for name, value := range values {
		clean[makeLine(name)] = makeLine(value)
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(clean)) {
		writeItem(&b, name, clean[name])
	}
	if b.Len() > MaxItems {
		return "", fmt.Errorf("the section's %d entries exceed the limit of %d KiB", len(clean), MaxItems>>10)
	}
	return Items(b.String()), nil
}

// makeLine adds a digest to a text that it has to change, so that different texts stay different.
func makeLine(text string) string {
	if text != "" && isLine(text) {
		return text
	}
	return fmt.Sprintf("%s#%.8x", truncate.Line(text, maxText/4), sha256.Sum256([]byte(text)))
}

func writeItem(b *strings.Builder, name, value string) {
	b.WriteString(name)
	b.WriteByte('\t')
	b.WriteString(value)
	b.WriteByte('\n')
}

func (s Items) cutFirst() (name, value string, rest Items) {
	line, more, _ := strings.Cut(string(s), "\n")
	name, value, _ = strings.Cut(line, "\t")
	return name, value, Items(more)
}

// All yields the names and values in order.
func (s Items) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := s; rest != ""; {
			var name, value string
			if name, value, rest = rest.cutFirst(); !yield(name, value) {
				return
			}
		}
	}
}

// Find returns the value of a name, by binary search.
func (s Items) Find(wanted string) (value string, found bool) {
	for s != "" {
		middle := strings.LastIndexByte(string(s[:len(s)/2]), '\n') + 1
		switch name, value, rest := s[middle:].cutFirst(); strings.Compare(name, wanted) {
		case 0:
			return value, true
		case -1:
			s = rest
		default:
			s = s[:middle]
		}
	}
	return "", false
}

// Select returns the items whose names match.
func (s Items) Select(match func(name string) bool) Items {
	var b strings.Builder
	for name, value := range s.All() {
		if match(name) {
			writeItem(&b, name, value)
		}
	}
	return Items(b.String())
}

// joinItems visits each name of a and b in order, until visit returns false.
func joinItems(a, b Items, visit func(name, inA, inB string, isInB bool) bool) {
	for more := true; more && (a != "" || b != ""); {
		nameA, inA, restA := a.cutFirst()
		nameB, inB, restB := b.cutFirst()
		switch {
		case b == "" || a != "" && nameA < nameB:
			more, a = visit(nameA, inA, "", false), restA
		case a == "" || nameB < nameA:
			more, b = visit(nameB, "", inB, true), restB
		default:
			more, a, b = visit(nameA, inA, inB, true), restA, restB
		}
	}
}

// Diff returns the patch that turns s into next.
func (s Items) Diff(next Items) Items {
	patch, _ := s.DiffWithin(next, len(s)+len(next))
	return patch
}

// DiffWithin is Diff, but gives up once the patch has more than limit bytes.
func (s Items) DiffWithin(next Items, limit int) (patch Items, fits bool) {
	var b strings.Builder
	joinItems(s, next, func(name, old, now string, _ bool) bool {
		if old != now {
			writeItem(&b, name, now)
		}
		return b.Len() <= limit
	})
	return Items(b.String()), b.Len() <= limit
}

// Apply returns s with a patch.
func (s Items) Apply(patch Items) Items {
	if patch == "" {
		return s
	}
	var b strings.Builder
	b.Grow(len(s) + len(patch))
	joinItems(s, patch, func(name, value, patched string, isPatched bool) bool {
		if isPatched {
			value = patched
		}
		if value != "" {
			writeItem(&b, name, value)
		}
		return true
	})
	return Items(b.String())
}

// Then returns one patch with the effect of the patch s, followed by next.
func (s Items) Then(next Items) Items {
	var b strings.Builder
	joinItems(s, next, func(name, value, later string, isInNext bool) bool {
		if isInNext {
			value = later
		}
		writeItem(&b, name, value)
		return true
	})
	return Items(b.String())
}

// Digest returns the SHA-256 of the text, in base64.
func (s Items) Digest() string {
	sum := sha256.Sum256([]byte(s))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// MarshalText implements encoding.TextMarshaler.
func (s Items) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(s)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler. It accepts only what NewItems and Diff return.
func (s *Items) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil || len(b) > MaxItems {
		return fmt.Errorf("%w: the items must be base64-encoded and at most %d bytes long", ErrMalformed, MaxItems)
	}
	items, last, size := Items(b), "", 0
	for name, value := range items.All() {
		if name <= last || !isLine(name) || !isLine(value) {
			return fmt.Errorf("%w: the item %.80q is out of order, or is not plain text", ErrMalformed, name)
		}
		last, size = name, size+len(name)+len(value)+2
	}
	if size != len(items) {
		return fmt.Errorf("%w: an item is missing its tab or newline", ErrMalformed)
	}
	*s = items
	return nil
}

func isLine(text string) bool { return truncate.Line(text, maxText) == text }
