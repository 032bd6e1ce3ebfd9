// Package meta gives typed access to the table meta, which holds the state that is too small for a table of its own.
//
// A package declares each of its keys once, with the type, the encoding and the rule for a value that does not decode:
//
//	var metaClock = meta.NewKey[wallclock.Mark]("clock", meta.JSON, meta.Fail)
//
// Then make generate adds the key to KEYS.md. The name and the encoding of a released key must never change.
package meta

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"dominion/internal/store/scan"
)

// ErrDamaged is wrapped by the error about a value that does not decode. That error names the key.
var ErrDamaged = errors.New("damaged value in the table meta")

// Rule handles a damaged value. It returns the error of the read, or nil if the value counts as absent.
type Rule func(log *slog.Logger, damage error) error

// Fail is the Rule that fails the read. Choose it if an absent value would allow more than the stored one.
func Fail(_ *slog.Logger, damage error) error { return damage }

// Warn is the Rule that logs a warning and treats the value as absent. Choose it for state that comes back by itself.
func Warn(log *slog.Logger, damage error) error {
	log.Warn("ignoring a damaged value in the store", "error", damage)
	return nil
}

// Report returns the Rule that logs an error and treats the value as absent. The message tells a person what is lost.
func Report(message string) Rule {
	return func(log *slog.Logger, damage error) error {
		log.Error(message, "error", damage) //nolint:sloglint,nolintlint // Each declaration has a constant message.
		return nil
	}
}

// Key is one row of the table, with a value of type T.
type Key[T any] struct {
	name     string
	encoding Encoding[T]
	rule     Rule
}

// NewKey declares a key.
func NewKey[T any](name string, encoding func() Encoding[T], rule Rule) Key[T] {
	return Key[T]{name, encoding(), rule}
}

// Name returns the name of the row.
func (k Key[T]) Name() string { return k.name }

// Get returns the value. Unless found is true, that is the zero value.
func (k Key[T]) Get(ctx context.Context, r Reader) (value T, found bool, err error) {
	t := r.MetaForReading()
	text, found, err := t.readText(ctx, k.name)
	if !found {
		return value, false, err
	}
	return k.decode(t.log, text)
}

func (k Key[T]) decode(log *slog.Logger, text string) (T, bool, error) {
	value, err := k.encoding.Decode(text)
	if err != nil {
		var none T
		return none, false, k.rule(log, fmt.Errorf("%w, key %q: %v", ErrDamaged, k.name, err))
	}
	return value, true, nil
}

// Set stores the value.
func (k Key[T]) Set(ctx context.Context, w Writer, value T) error {
	return k.write(ctx, w, value,
		"INSERT INTO meta (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = excluded.value")
}

// Replace stores the value only if the key has one already.
func (k Key[T]) Replace(ctx context.Context, w Writer, value T) error {
	return k.write(ctx, w, value, "UPDATE meta SET value = $2 WHERE name = $1")
}

func (k Key[T]) write(ctx context.Context, w Writer, value T, statement string) error {
	text, err := k.encoding.Encode(value)
	if err != nil {
		return fmt.Errorf("encode %q for the table meta: %w", k.name, err)
	}
	return w.MetaForWriting().exec(ctx, statement, k.name, text)
}

// Delete removes the value, if there is one.
func (k Key[T]) Delete(ctx context.Context, w Writer) error {
	return w.MetaForWriting().exec(ctx, "DELETE FROM meta WHERE name = $1", k.name)
}

// Family is all keys that begin with one prefix.
type Family[T any] struct {
	prefix   string
	encoding Encoding[T]
	rule     Rule
}

// NewFamily declares a family. The prefix ends in "/".
func NewFamily[T any](prefix string, encoding func() Encoding[T], rule Rule) Family[T] {
	return Family[T]{prefix, encoding(), rule}
}

// At returns the key whose name is the prefix followed by id.
func (f Family[T]) At(id string) Key[T] { return Key[T]{f.prefix + id, f.encoding, f.rule} }

// GetMany returns the values that some distinct ids have, with few statements.
func (f Family[T]) GetMany(ctx context.Context, r Reader, ids []string) (map[string]T, error) {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = f.prefix + id
	}
	t := r.MetaForReading()
	rows, err := scan.Among(ctx, t.q, scanRow, "SELECT name, value FROM meta WHERE name", names)
	if err != nil {
		return nil, err
	}

	values := make(map[string]T, len(rows))
	for _, row := range rows {
		id := row.name[len(f.prefix):]
		value, ok, err := f.At(id).decode(t.log, row.text)
		if err != nil {
			return nil, err
		}
		if ok {
			values[id] = value
		}
	}
	return values, nil
}

const fromFamily = " FROM meta WHERE substr(name, 1, $1) = $2"

// All returns the values in the order of their keys. The rule applies to each damaged one.
func (f Family[T]) All(ctx context.Context, r Reader) ([]T, error) {
	t := r.MetaForReading()
	rows, err := scan.All(ctx, t.q, scanRow, "SELECT name, value"+fromFamily+" ORDER BY name", len(f.prefix), f.prefix)
	if err != nil {
		return nil, err
	}

	var values []T
	for _, row := range rows {
		value, ok, err := Key[T]{row.name, f.encoding, f.rule}.decode(t.log, row.text)
		if err != nil {
			return nil, err
		}
		if ok {
			values = append(values, value)
		}
	}
	return values, nil
}

// Count returns the number of keys, including those with a damaged value.
func (f Family[T]) Count(ctx context.Context, r Reader) (int64, error) {
	t := r.MetaForReading()
	return scan.One(ctx, t.q, scan.Int, f.prefix, "SELECT count(*)"+fromFamily, len(f.prefix), f.prefix)
}

// DeleteAll removes all keys of the family.
func (f Family[T]) DeleteAll(ctx context.Context, w Writer) error {
	return w.MetaForWriting().exec(ctx, "DELETE"+fromFamily, len(f.prefix), f.prefix)
}
