// Package metatest reads and writes the stored texts of the table meta, so that tests can check or damage them.
package metatest

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/store/sqlite"
)

// findKey returns a key of texts. A name with a slash is that of a family's row.
func findKey(name string) meta.Key[string] {
	if family, id, isRow := strings.Cut(name, "/"); isRow {
		return meta.NewFamily(family+"/", meta.Text, meta.Fail).At(id)
	}
	return meta.NewKey(name, meta.Text, meta.Fail)
}

// Set stores a text under any name.
func Set(ctx context.Context, w meta.Writer, name, text string) error {
	return findKey(name).Set(ctx, w, text)
}

// Get returns the text of a name, or store.ErrNotFound.
func Get(ctx context.Context, r meta.Reader, name string) (string, error) {
	text, found, err := findKey(name).Get(ctx, r)
	if err == nil && !found {
		err = scan.ErrNotFound
	}
	return text, err
}

// Below returns the texts of the names that begin with prefix.
func Below(ctx context.Context, r meta.Reader, prefix string) ([]string, error) {
	return meta.NewFamily(prefix, meta.Text, meta.Fail).All(ctx, r)
}

// NewTable returns empty tables without a store around them: meta, and those of the families of some names.
func NewTable(t *testing.T, log *slog.Logger, names ...string) meta.Table {
	t.Helper()
	link, err := sqlite.File(filepath.Join(t.TempDir(), "meta.db")).Connect(t.Context())
	must(t, err)
	t.Cleanup(func() { must(t, link.Close()) })

	must(t, link.Exec(t.Context(), "CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL)"))
	for _, name := range names {
		family, _, _ := strings.Cut(name, "/")
		const columns = " (id TEXT PRIMARY KEY, value TEXT NOT NULL)"
		must(t, link.Exec(t.Context(), "CREATE TABLE IF NOT EXISTS "+meta.TableOf(family)+columns))
	}
	return meta.NewTable(link, link.Exec, log)
}

// CheckReleased fails the test unless the key reads a text that a release has stored, and writes the same text back.
// It returns the value.
func CheckReleased[T any](t *testing.T, key meta.Key[T], text string) T {
	t.Helper()
	ctx, table := t.Context(), NewTable(t, slog.New(slog.NewTextHandler(t.Output(), nil)), key.Name())
	must(t, Set(ctx, table, key.Name(), text))
	value, _, err := key.Get(ctx, table)
	must(t, err)

	must(t, key.Set(ctx, table, value))
	if got, err := Get(ctx, table, key.Name()); got != text {
		t.Errorf("%s is written as %q (%v); want %q", key.Name(), got, err, text)
	}
	return value
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
