// Package config strictly parses a daemon's configuration file, which is one YAML document. Errors name
// the line and the key.
package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strconv"
)

// MaxSize is the size limit of a configuration file, in bytes.
const MaxSize = 1 << 20

// Error locates a problem in a file.
type Error struct {
	Path string
	Line int    // 1 is the first; 0: unknown
	Key  string // as written in the file; empty: none in particular
	Err  error
}

// Error returns `minion.yaml:3: key "pinn": unknown; …`.
func (e *Error) Error() string {
	s := e.Path
	if e.Path == "" { // code that validates values does not know their file
		s = "line"
	}
	if e.Line > 0 {
		s += ":" + strconv.Itoa(e.Line)
	}
	if e.Key != "" {
		s += fmt.Sprintf(": key %q", e.Key)
	}
	return s + ": " + e.Err.Error()
}

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Err }

// Load reads the file at path into a T, a struct with yaml tags. An unknown key, a wrong type or a second
// document gives an *Error. Load does not validate the values; the caller does that after it has applied
// the flags.
func Load[T any](path string) (T, error) {
	var none T
	f, err := os.Open(path)
	if err != nil {
		return none, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return none, fmt.Errorf("read configuration %s: %w", path, err)
	}
	return Parse[T](path, b)
}

// Parse is like Load for text in memory. path is used only in errors.
func Parse[T any](path string, b []byte) (T, error) {
	var v, none T
	if len(b) > MaxSize {
		return none, &Error{Path: path, Err: fmt.Errorf("the file is larger than %d bytes", MaxSize)}
	}
	n, err := Document(b)
	if n != nil {
		if n, err = new(fitter).fit(n, reflect.TypeFor[T](), "", ""); err == nil {
			err = n.Decode(&v)
		}
	}
	if err == nil {
		return v, nil
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Err: errors.New("a value does not match its YAML tag, such as !!int; remove the tag")}
	}
	e.Path = path
	return none, e
}
