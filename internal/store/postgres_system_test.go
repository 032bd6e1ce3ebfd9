//go:build system

package store_test

import (
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
)

func TestPostgres(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	storetest.Run(t, func(*testing.T) storetest.Place { return database(server.Database()) })
}
