// Package column maps the fields of a Go value to the columns of a table, in forms that both engines store alike.
package column

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"dominion/internal/store/scan"
)

// Column maps a table column to a field. The same list serves for reading and writing.
type Column struct {
	name  string
	field any // a pointer to the field, or a converter
}

// Of maps a column to a field, given as a pointer or as a Converter.
func Of(name string, field any) Column { return Column{name, field} }

// Converter stores a field that is not a string, a number or a []byte.
type Converter interface {
	Scan(src any) error
	Stored() any
}

// List returns the columns of a row.
type List[T any] func(row *T) []Column

func (t List[T]) names() []string {
	var names []string
	for _, c := range t(new(T)) {
		names = append(names, c.name)
	}
	return names
}

// Selection returns "SELECT a, b".
func (t List[T]) Selection() string { return "SELECT " + strings.Join(t.names(), ", ") }

// Scan reads a row of Selection.
func (t List[T]) Scan(s scan.Row) (row T, err error) {
	columns := t(&row)
	fields := make([]any, len(columns))
	for i, c := range columns {
		fields[i] = c.field
	}
	err = s.Scan(fields...)
	return row, err
}

// Upsert returns the statement that stores a row, replacing any that has the same values in the key columns.
func Upsert(table, key string, columns []Column) (statement string, values []any) {
	var names, changes []string
	for _, c := range columns {
		names = append(names, c.name)
		if !strings.Contains(", "+key+",", ", "+c.name+",") {
			changes = append(changes, c.name+" = excluded."+c.name)
		}
		switch f := c.field.(type) {
		case Converter:
			values = append(values, f.Stored())
		case *[]byte:
			values = append(values, NotNull(*f))
		case *uint64:
			values = append(values, int64(*f))
		default:
			values = append(values, reflect.ValueOf(f).Elem().Interface())
		}
	}
	return fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) ON CONFLICT (%s) DO UPDATE SET %s",
		table, strings.Join(names, ", "), Params(len(names)), key, strings.Join(changes, ", ")), values
}

// Duration stores a duration as milliseconds.
func Duration(d *time.Duration) Converter { return durationField{d} }

type durationField struct{ d *time.Duration }

func (m durationField) Stored() any { return m.d.Milliseconds() }

// Scan implements sql.Scanner.
func (m durationField) Scan(src any) error {
	n, ok := src.(int64)
	if !ok {
		return fmt.Errorf("a stored duration has the unexpected type %T", src)
	}
	*m.d = time.Duration(n) * time.Millisecond
	return nil
}

// Address stores an IP address as text, an invalid one as "".
func Address(a *netip.Addr) Converter { return addressField{a} }

type addressField struct{ a *netip.Addr }

func (a addressField) Stored() any {
	text, _ := a.a.MarshalText() // never fails
	return string(text)
}

// Scan implements sql.Scanner.
func (a addressField) Scan(src any) error { return a.a.UnmarshalText(fmt.Appendf(nil, "%s", src)) }

// Networks stores prefixes as text, separated by spaces.
func Networks(list *[]netip.Prefix) Converter { return networksField{list} }

type networksField struct{ list *[]netip.Prefix }

func (n networksField) Stored() any { return strings.Trim(fmt.Sprint(*n.list), "[]") }

// Scan implements sql.Scanner.
func (n networksField) Scan(src any) error {
	for word := range strings.FieldsSeq(fmt.Sprintf("%s", src)) {
		p, err := netip.ParsePrefix(word)
		if err != nil {
			return err
		}
		*n.list = append(*n.list, p)
	}
	return nil
}

// Hash stores a SHA-256 as bytes.
func Hash(s *[32]byte) Converter { return hashField{s} }

type hashField struct{ s *[32]byte }

func (s hashField) Stored() any { return s.s[:] }

// Scan implements sql.Scanner.
func (s hashField) Scan(src any) error {
	b, _ := src.([]byte)
	if len(b) != len(s.s) {
		return fmt.Errorf("a stored hash has an invalid length (%d bytes)", len(b))
	}
	*s.s = [32]byte(b)
	return nil
}

// Time stores a time as Unix milliseconds.
func Time(t *time.Time) Converter { return at{t} }

type at struct{ t *time.Time }

func (a at) Stored() any { return Millis(*a.t) }

// Scan implements sql.Scanner.
func (a at) Scan(src any) error {
	n, ok := src.(int64)
	if !ok {
		return fmt.Errorf("a stored time has the unexpected type %T", src)
	}
	*a.t = FromMillis(n)
	return nil
}

// Flag stores a bool as 0 or 1.
func Flag(b *bool) Converter { return flag{b} }

type flag struct{ b *bool }

func (f flag) Stored() any { return Bit(*f.b) }

// Scan implements sql.Scanner.
func (f flag) Scan(src any) error {
	n, ok := src.(int64)
	if !ok {
		return fmt.Errorf("a stored boolean has the unexpected type %T", src)
	}
	*f.b = n != 0
	return nil
}

// Millis returns Unix milliseconds, and 0 for the zero time.
func Millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// FromMillis reverses Millis.
func FromMillis(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.UnixMilli(n)
}

// Bit returns 1 for true, and 0 for false.
func Bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// NotNull turns nil into no bytes, for NOT NULL columns.
func NotNull(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// Words stores words as text, separated by spaces.
func Words(words *[]string) Converter { return wordsField{words} }

type wordsField struct{ words *[]string }

func (w wordsField) Stored() any { return strings.Join(*w.words, " ") }

// Scan implements sql.Scanner.
func (w wordsField) Scan(src any) error {
	*w.words = slices.Collect(strings.FieldsSeq(fmt.Sprintf("%s", src)))
	return nil
}

// Params returns "$1, $2, … $n".
func Params(n int) string {
	var b strings.Builder
	for i := range n {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "$%d", i+1)
	}
	return b.String()
}
