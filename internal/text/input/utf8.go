package input

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ErrNotUTF8 describes a text that no order can carry.
var ErrNotUTF8 = errors.New("the text is not valid UTF-8, and an order cannot carry it; " +
	`in a shell command, write such a byte in octal, as in $(printf '\351')`)

// ErrSurrogate describes the escape that Python writes for a byte of a file name that it could not decode.
var ErrSurrogate = errors.New("unpaired UTF-16 surrogate, which stands for a byte that is not valid UTF-8")

// CheckJSONText refuses the text that a JSON decoder would silently replace with U+FFFD.
func CheckJSONText(b []byte) error {
	if !utf8.Valid(b) {
		return errors.New("not valid UTF-8; pass binary data in a field that accepts base64")
	}
	if lone := loneSurrogate(b); lone >= 0 {
		return fmt.Errorf("byte %d: %w", lone, ErrSurrogate)
	}
	return nil
}

// loneSurrogate returns the offset of an unpaired escape \ud800 to \udfff in JSON, or -1.
func loneSurrogate(b []byte) int {
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		i++
		r := escaped(b[i-1:])
		switch {
		case r < 0xd800 || r > 0xdfff:
		case r < 0xdc00:
			if low := escaped(b[i+5:]); low < 0xdc00 || low > 0xdfff {
				return i - 1
			}
			i += 6
		default:
			return i - 1
		}
	}
	return -1
}

// escaped returns the value of a \uXXXX escape at the start of b, or 0 if there is none.
func escaped(b []byte) uint64 {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 32)
	if err != nil {
		return 0
	}
	return n
}

// CheckStrings refuses a value with a string whose bytes a JSON encoder would silently replace with U+FFFD. The value
// must have no cycle. The error names the field but does not quote it, because it may be a secret.
func CheckStrings(value any) error { return checkStrings(reflect.ValueOf(value), "") }

func checkStrings(v reflect.Value, field string) (err error) {
	if !v.IsValid() || encodesItself(v.Type()) {
		return nil
	}

	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return fmt.Errorf("field %.60q: %w", field, ErrNotUTF8)
		}
	case reflect.Pointer, reflect.Interface:
		return checkStrings(v.Elem(), field)
	case reflect.Slice, reflect.Array:
		isBinary := v.Type().Elem().Kind() == reflect.Uint8
		for i := 0; !isBinary && err == nil && i < v.Len(); i++ {
			err = checkStrings(v.Index(i), field)
		}
	case reflect.Map:
		for key, entry := range v.Seq2() {
			name := cmp.Or(field, key.String())
			err = cmp.Or(err, checkStrings(key, name), checkStrings(entry, name))
		}
	case reflect.Struct:
		for f, member := range v.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if name == "" && !f.Anonymous {
				name = f.Name
			}
			if name != "-" && (f.IsExported() || f.Anonymous) {
				err = cmp.Or(err, checkStrings(member, cmp.Or(field, name)))
			}
		}
	}
	return err
}

func encodesItself(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}
