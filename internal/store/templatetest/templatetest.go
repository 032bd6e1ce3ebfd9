// Package templatetest spares tests the migrations of a new store, which are most of an overlord's start.
package templatetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/store/schema"
	"dominion/internal/store/sqlite"
)

// Use returns a context for store.Open. A new SQLite store then begins as a copy of an empty one, which this process
// migrates once.
func Use(ctx context.Context, t testing.TB) context.Context {
	t.Helper()
	template, err := readTemplate()
	if err != nil {
		t.Fatalf("make the template of a store: %v", err)
	}
	return store.WithTemplate(ctx, template)
}

var readTemplate = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "template")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // It is a temporary folder.

	file := sqlite.File(filepath.Join(dir, "store.db"))
	if err := migrate(context.Background(), file); err != nil {
		return nil, err
	}
	return os.ReadFile(string(file))
})

func migrate(ctx context.Context, file sqlite.File) error {
	link, err := file.Connect(ctx)
	if err != nil {
		return err
	}

	err = schema.Migrate(ctx, file, link.Raw())
	if err == nil {
		err = store.AcceptUpgrade(ctx, meta.On(link.Raw()))
	}
	if err == nil { // Closing would leave the tables in the write-ahead log.
		_, err = link.Raw().ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)")
	}
	return errors.Join(err, link.Close())
}
