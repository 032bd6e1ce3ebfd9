// Package statefile declares the files and folders of a state directory: the name of each, the Go type of its content,
// and what happens when it is damaged. A plain file is read and written through its declaration.
package statefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
)

// Rule says what the program does when it finds damaged content. The file's owner carries it out.
type Rule string

// The rules for damage.
const (
	StartAfresh   Rule = "start afresh with a warning"
	AwaitOverlord Rule = "run nothing until an overlord has answered"
	RefuseChanges Rule = "refuse changes"
	RefuseOrders  Rule = "refuse orders"
	DoNotStart    Rule = "do not start"
	FailMethods   Rule = "its own methods fail"
	Ignore        Rule = "no effect" // Nothing relies on the content.
)

// Scope says what a file belongs to. The file goes when that is replaced.
type Scope uint8

// The scopes can be combined.
const (
	OfMachine  Scope = 0 // The file always stays.
	OfIdentity Scope = 1 // A reset of the machine's identity removes the file.
	OfRoot     Scope = 2 // A new root key sets the file aside.
)

// Entry declares a file or a folder.
type Entry struct {
	Name  string       // Name is the path below the state directory. A star stands for a part that varies.
	Type  reflect.Type // Type has the content, or that of each file in a folder.
	Rule  Rule
	Scope Scope
}

// File is an Entry whose content is read and written as a T: unchanged if that is []byte, and otherwise as JSON.
type File[T any] struct{ Entry }

// DeclareJSON declares a file that has a T in JSON, or a folder of such files.
func DeclareJSON[T any](name string, rule Rule, scope Scope) File[T] {
	return File[T]{Entry{Name: name, Type: reflect.TypeFor[T](), Rule: rule, Scope: scope}}
}

// Declare declares a file or a folder that has a T in a format of its own, which the caller decodes.
func Declare[T any](name string, rule Rule, scope Scope) File[[]byte] {
	return File[[]byte](DeclareJSON[T](name, rule, scope))
}

// In returns a file in the folder f.
func (f File[T]) In(name string) File[T] {
	f.Name += "/" + name
	return f
}

// For returns the file whose name has a text in place of the star.
func (f File[T]) For(text string) File[T] {
	f.Name = strings.Replace(f.Name, "*", text, 1)
	return f
}

// Path reads a state directory that is not open. A file that cannot be read counts as missing, because commands of
// other users than the agent's cannot read any.
type Path string

// ReadFile returns a file below p.
func (p Path) ReadFile(name string) ([]byte, error) {
	content, err := os.ReadFile(filepath.Join(string(p), name))
	if err != nil {
		return nil, fs.ErrNotExist
	}
	return content, nil
}

// A reader is a state directory: a *pki.Dir or a Path.
type reader interface {
	ReadFile(name string) ([]byte, error)
}

// A writer replaces a file durably. *pki.Dir is the real one.
type writer interface {
	WriteFile(name string, content []byte) error
}

// DamageError is the error of Read for a file that can be read, but not decoded.
type DamageError struct{ error }

// Read returns the content. The value is zero if the file does not exist, and after an error.
func (f File[T]) Read(dir reader) (none T, _ error) {
	content, err := dir.ReadFile(f.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	} else if err != nil {
		return none, err
	}

	var value T
	if raw, ok := any(&value).(*[]byte); ok {
		*raw = content
	} else if err := json.Unmarshal(content, &value); err != nil {
		return none, DamageError{err}
	}
	return value, nil
}

// Write replaces the content.
func (f File[T]) Write(dir writer, value T) (err error) {
	content, isRaw := any(value).([]byte)
	if !isRaw {
		if content, err = json.Marshal(value); err != nil {
			return fmt.Errorf("encode %s: %w", f.Name, err)
		}
	}
	return dir.WriteFile(f.Name, content)
}

// Restore is Read by the rule StartAfresh.
func (f File[T]) Restore(dir reader, log *slog.Logger) T {
	value, err := f.Read(dir)
	if err != nil {
		f.Warn(log, err)
	}
	return value
}

// Warn logs that the program starts afresh.
func (e Entry) Warn(log *slog.Logger, why error) {
	log.Warn("a file in the state directory is damaged; continuing without it", "file", e.Name, "error", why)
}
