// Package meta gives typed access to single values, which the table meta holds, and to values by id, such as one for
// each machine. Each family of those has a table of its own, which a migration creates.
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
	"strings"

	"dominion/internal/store/scan"
)

// ErrDamaged is wrapped by the error about a value that does not decode. That error names the key.
var ErrDamaged = errors.New("damaged value in the store")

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

// Key is one row, with a value of type T.
type Key[T any] struct {
	place
	encoding Encoding[T]
	rule     Rule
}

// A place is a row of the table meta, or of a family's table.
type place struct {
	prefix string // prefix is empty for the table meta.
	id     string
}

// Name returns the name of the key, which begins with the prefix of its family.
func (p place) Name() string { return p.prefix + p.id }

// fill puts the table and its column of ids into a statement.
func (p place) fill(statement string) string {
	if p.prefix == "" {
		return fmt.Sprintf(statement, "meta", "name")
	}
	return fmt.Sprintf(statement, TableOf(p.prefix), "id")
}

// TableOf returns the table of the family with a prefix.
func TableOf(prefix string) string {
	return strings.ReplaceAll(strings.TrimSuffix(prefix, "/"), "-", "_") + "_rows"
}

// NewKey declares a key.
func NewKey[T any](name string, encoding func() Encoding[T], rule Rule) Key[T] {
	return Key[T]{place: place{id: name}, encoding: encoding(), rule: rule}
}

// Get returns the value. Unless found is true, that is the zero value.
func (k Key[T]) Get(ctx context.Context, r Reader) (value T, found bool, err error) {
	t := r.MetaForReading()
	text, found, err := t.readText(ctx, k.place)
	if !found {
		return value, false, err
	}
	return k.decode(t.log, text)
}

func (k Key[T]) decode(log *slog.Logger, text string) (T, bool, error) {
	value, err := k.encoding.Decode(text)
	if err != nil {
		var none T
		return none, false, k.rule(log, fmt.Errorf("%w, key %q: %v", ErrDamaged, k.Name(), err))
	}
	return value, true, nil
}

// Set stores the value.
func (k Key[T]) Set(ctx context.Context, w Writer, value T) error {
	return k.write(ctx, w, value,
		"INSERT INTO %s (%[2]s, value) VALUES ($1, $2) ON CONFLICT (%[2]s) DO UPDATE SET value = excluded.value")
}

// Replace stores the value only if the key has one already.
func (k Key[T]) Replace(ctx context.Context, w Writer, value T) error {
	return k.write(ctx, w, value, "UPDATE %s SET value = $2 WHERE %s = $1")
}

func (k Key[T]) write(ctx context.Context, w Writer, value T, statement string) error {
	text, err := k.encoding.Encode(value)
	if err != nil {
		return fmt.Errorf("encode %q for the store: %w", k.Name(), err)
	}
	return w.MetaForWriting().exec(ctx, k.fill(statement), k.id, text)
}

// Delete removes the value, if there is one.
func (k Key[T]) Delete(ctx context.Context, w Writer) error {
	return w.MetaForWriting().exec(ctx, k.fill("DELETE FROM %s WHERE %s = $1"), k.id)
}

// Family is a table of values by id.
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
func (f Family[T]) At(id string) Key[T] {
	return Key[T]{place: place{prefix: f.prefix, id: id}, encoding: f.encoding, rule: f.rule}
}

// GetMany returns the values that some distinct ids have, with few statements.
func (f Family[T]) GetMany(ctx context.Context, r Reader, ids []string) (map[string]T, error) {
	t := r.MetaForReading()
	rows, err := scan.Among(ctx, t.q, scanRow, "SELECT id, value FROM "+TableOf(f.prefix)+" WHERE id", ids)
	if err != nil {
		return nil, err
	}

	values := make(map[string]T, len(rows))
	for _, row := range rows {
		value, ok, err := f.At(row.id).decode(t.log, row.text)
		if err != nil {
			return nil, err
		}
		if ok {
			values[row.id] = value
		}
	}
	return values, nil
}

// All returns the values in the order of their keys. The rule applies to each damaged one.
func (f Family[T]) All(ctx context.Context, r Reader) ([]T, error) {
	t := r.MetaForReading()
	rows, err := t.readFamily(ctx, f.prefix)
	if err != nil {
		return nil, err
	}

	var values []T
	for _, row := range rows {
		value, ok, err := f.At(row.id).decode(t.log, row.text)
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
	return scan.One(ctx, t.q, scan.Int, f.prefix, "SELECT count(*) FROM "+TableOf(f.prefix))
}

// DeleteAll removes all keys of the family.
func (f Family[T]) DeleteAll(ctx context.Context, w Writer) error {
	return w.MetaForWriting().exec(ctx, "DELETE FROM "+TableOf(f.prefix))
}
