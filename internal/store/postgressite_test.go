//go:build system

package store_test

import (
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/snapshot"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest/wait"
)

// Roles and settings as sites have them are explained at the start.
func TestPostgresSiteSettings(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "track_activities = off")
	place := server.Database()
	server.SQL("d1", "CREATE ROLE lost LOGIN; ALTER ROLE lost SET search_path = nowhere; "+
		"CREATE ROLE barred LOGIN; CREATE SCHEMA private; ALTER ROLE barred SET search_path = private; CREATE ROLE other LOGIN")
	as := func(role string) string { return strings.Replace(place, "dominion@", role+"@", 1) }
	refused(t, as("lost"), "no schema to write to", "search_path (nowhere)", `"lost"`)
	refused(t, as("barred"), "no schema to write to", "search_path (private)")
	refused(t, place+"&options=-csearch_path%3D", "no schema to write to")

	db := database(place).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	if w := db.Warning(t.Context()); !strings.Contains(w, "track_activities = off") {
		t.Errorf("Warning = %q; want it to name track_activities", w)
	}
	refused(t, as("other"), "another overlord uses the store, connected as another role")
}

// A commit whose wait for the standby is cancelled, even twice, is acknowledged only when the standby has
// it. The server's own settings would hide the warning that tells of it.
func TestPostgresStandbyWaitCancelled(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t, "client_min_messages = error"), new(storetest.Keeper)
	db := database(server.Database()).Open(t, storetest.Options(t, k))
	defer db.Close()
	standby := server.Standby("second")
	server.Set("synchronous_standby_names", "second")
	wait.Until(t, "the standby is synchronous", func() bool { return server.SQL("d1", "SELECT sync_state FROM pg_stat_replication") == "sync" })
	standby.Stop("fast")
	done := make(chan error, 1)
	go func() { done <- db.Update(t.Context(), note) }()
	last := "0"
	for cancelled := range 3 {
		wait.Until(t, "a commit waits for the standby", func() bool {
			if len(done) > 0 {
				t.Fatalf("Update = %v while the standby was away; want it to wait", <-done)
			}
			pid := server.SQL("d1", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid <> "+last+" LIMIT 1")
			if pid != "" {
				last = pid
			}
			return pid != ""
		})
		if cancelled < 2 {
			server.SQL("d1", "SELECT pg_cancel_backend("+last+")")
		}
	}
	standby.Start()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if r := storetest.Verify(t, db, k.Note()); r.Size != 1 {
		t.Errorf("%d records are stored; want 1", r.Size)
	}
}

// A long way fits a database that still has the release's index, and one that is a copy of a file.
func TestPostgresLongWay(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	add := func(place string, opt store.Options) {
		db := database(place).Open(t, opt)
		defer closeDB(t, db)
		storetest.Update(t, db, func(tx *store.Tx) error {
			_, err := tx.AddEvent(t.Context(), storetest.LongWayEvent())
			return err
		})
	}
	old, opt := server.Database(), storetest.Options(t, new(storetest.Keeper))
	closeDB(t, database(old).Open(t, opt))
	server.SQL("d1", "DROP INDEX events_rule; CREATE UNIQUE INDEX events_once ON events (source, way, machine, name, time_ms)")
	add(old, opt)

	path, opt := filepath.Join(t.TempDir(), "store.db"), storetest.Options(t, k)
	add(path, opt)
	opt.Outside = storetest.Outside(k.Note())
	if _, err := snapshot.Copy(t.Context(), path, server.Database(), opt, func(int64, int64, string) {}); err != nil {
		t.Error(err)
	}
}
