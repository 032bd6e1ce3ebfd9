//go:build system

package overlordtest_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// An overlord that does not see its store knows nothing of the jobs of another host that may have
// taken over: it tells no machine that their results need not be kept.
func TestResultsWhileStoreIsAway(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	cfg := fleettest.Config()
	cfg.Store, cfg.Grace = server.Database(), settings.Duration(20*time.Millisecond)
	f := fleettest.Start(t, cfg)
	m := newRemembers(t, "m1")
	m.connect(f)
	f.Await(1)
	finished := func() (first string) {
		for range 4 { // a thousand are acknowledged without the heartbeat
			jobs := make([][]byte, 300)
			for i := range jobs {
				j := call.NewJobID(time.Now())
				if jobs[i] = j[:]; first == "" {
					first = j.String()
				}
			}
			if err := m.session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: jobs}); err != nil {
				t.Fatal(err)
			}
		}
		return first
	}
	server.Stop("immediate")
	lost := finished()
	server.Start()
	f.Until("results that nobody awaits need not be kept", func() bool {
		finished()
		return m.look(func() bool { return len(m.stored) > 0 })()
	})
	if m.look(func() bool { return slices.Contains(m.stored, lost) })() {
		t.Error("a machine was told to drop results while the store was away")
	}
}

// A database that goes away while open jobs are read, as when it has just changed over with
// the overlord, closes none of them.
func TestOpenJobWhileStoreIsAway(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url := server.Database()
	cfg := fleettest.Config()
	cfg.Store, cfg.Grace, cfg.State, cfg.Name = url, settings.Duration(20*time.Millisecond), filepath.Join(t.TempDir(), "state"), "dc1"
	f := fleettest.Start(t, cfg)
	m := newRemembers(t, "m1")
	m.quiet = true
	m.connect(f)
	f.Await(1)
	job := overlordtest.Order{Method: "test.ping", Machines: []string{"m1"}, Timeout: time.Hour}.Start(t, f)
	f.Until("it has the call", m.look(func() bool { return m.calls == 1 }))
	m.leave()
	f.Down()

	name, _, _ := strings.Cut(url[strings.LastIndex(url, "/")+1:], "?")
	server.SQL(name, `ALTER TABLE rollouts RENAME TO hidden;
		CREATE FUNCTION away() RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'going down' USING ERRCODE = '57P01'; END $$;
		CREATE VIEW rollouts AS SELECT * FROM hidden WHERE away()`)
	cfg.Listen = "127.0.0.1:0"
	limit, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	if err := overlord.Run(limit, cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "is unreachable") {
		t.Errorf("Run = %v; want that the store is away", err)
	}
	server.SQL(name, "DROP VIEW rollouts; ALTER TABLE hidden RENAME TO rollouts")
	f.Up()
	if j := jobOf(t, f, job); j.ClosedMs != 0 {
		t.Errorf("the job was closed: %v", j)
	}
}
