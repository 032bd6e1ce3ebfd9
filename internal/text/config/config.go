// Package config strictly parses a daemon's configuration file, which is one YAML document. Errors name
// the line and the key.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strconv"

	"go.yaml.in/yaml/v3"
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
func Load[T any](path string) (File[T], error) {
	f, err := os.Open(path)
	if err != nil {
		return File[T]{}, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return File[T]{}, fmt.Errorf("read configuration %s: %w", path, err)
	}
	return parseFile[T](path, b)
}

// File is a configuration that could be decoded.
type File[T any] struct {
	Value T
	// Root is nil if the file is empty.
	Root *yaml.Node
	// Misread is an *Error if Tree.CheckValues fails, or YAML has joined the lines of a command. The caller must
	// refuse such a file, unless that would lose a machine or a backup. Value lacks each such entry of a list of mappings.
	Misread error
}

// Parse is like Load for text in memory, and also refuses a misread value. path is used only in errors.
func Parse[T any](path string, b []byte) (T, error) {
	f, err := parseFile[T](path, b)
	if err = cmp.Or(err, f.Misread); err != nil {
		return *new(T), err
	}
	return f.Value, nil
}

func parseFile[T any](path string, b []byte) (File[T], error) {
	if len(b) > MaxSize {
		return File[T]{}, &Error{Path: path, Err: fmt.Errorf("the file is larger than %d bytes", MaxSize)}
	}
	tree, err := ParseTree(b)
	if err != nil || tree.Root == nil {
		return File[T]{}, addPath(path, err)
	}

	f := File[T]{Root: tree.Root}
	fitter := &fitter{tree: tree, misread: tree.CheckValues(tree.Root)}
	n, err := fitter.fit(tree.Root, reflect.TypeFor[T](), "", "")
	if err == nil {
		err = n.Decode(&f.Value)
	}
	if err != nil {
		return File[T]{}, addPath(path, cmp.Or(fitter.misread, err))
	}
	f.Misread = addPath(path, fitter.misread)
	return f, nil
}

// addPath returns nil for nil. Only the decoder returns an error that is no *Error.
func addPath(path string, err error) error {
	if err == nil {
		return nil
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Err: errors.New("a value does not match its YAML tag, such as !!int; remove the tag")}
	}
	e.Path = path
	return e
}
