package store_test

import (
	"testing"

	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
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

func TestPostgres(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	storetest.Run(t, func(*testing.T) storetest.Place { return database(server.Database()) })
}
