//go:build system

package schema_test

import (
	"testing"

	"dominion/internal/store/pgtest"
)

func TestPostgresMigratesAndLosesNothingInAKill(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	migrateNodes(t, server.Database(), 7)
	migrateNodes(t, server.Database(), 8)
	migrateNodes(t, server.Database(), 9)

	place := server.Database()
	checkKilledMigration(t, place, func() {
		if migrate(t, place, "SELECT pg_terminate_backend(pg_backend_pid())") == nil {
			t.Fatal("the migration was not killed")
		}
	})
}
