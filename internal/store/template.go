package store

import (
	"context"
	"os"

	"dominion/internal/store/sqlite"
)

type templateKey struct{}

// WithTemplate returns a context for Open. A new SQLite store then begins with these bytes, which are the file of an
// empty, migrated store. It is for tests: see package templatetest.
func WithTemplate(ctx context.Context, template []byte) context.Context {
	return context.WithValue(ctx, templateKey{}, template)
}

// copyTemplate writes the context's template, if there is one, to the file of a new store.
func copyTemplate(ctx context.Context, f sqlite.File) error {
	template, ok := ctx.Value(templateKey{}).([]byte)
	if !ok {
		return nil
	}
	return os.WriteFile(string(f), template, 0o600)
}
