package store_test

import (
	"testing"

	"dominion/internal/store"
)

// database is the URL of a database.
type database string

func (d database) Open(t testing.TB, opt store.Options) *store.DB {
	t.Helper()
	db, err := store.Open(t.Context(), string(d), opt)
	if err != nil {
		t.Fatal(err)
	}
	return db
}
