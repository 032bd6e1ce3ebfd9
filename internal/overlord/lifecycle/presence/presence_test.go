package presence

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/testing/fleettest/wait"
)

func TestLoadReportsFaultsOfTheStore(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.faults.Sweep(t, "(*Watcher).Load", func() error { return s.Load(t.Context()) })
}

func TestEndOfASessionIsStoredInSpiteOfFaults(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, name := range []string{"gone", "back"} {
		a := s.join(name, time.Hour)
		s.must(s.Storage.Arrived(t.Context(), a.Session))
		s.Fleet.Leave(a.Session, time.Now(), "agent stopped")
		s.Left(name)
	}
	s.join("back", 0)
	s.faults.Sweep(t, "(*Watcher).Save", func() error { return s.Save(t.Context()) })
	rows, err := s.Storage.DB.Minions(t.Context(), false)
	if err != nil || len(rows) != 2 || rows[0].Away != "" || rows[1].Away != "agent stopped" {
		t.Errorf("the store has %+v, %v; want only the second to be away", rows, err)
	}
}

func TestHeartbeatIsWrittenOnlyWhenDueAndWithSessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		wantWrite := func(when string, want bool) {
			t.Helper()
			s.faults.FailAll("(*Watcher).Save")
			if err := s.Save(t.Context()); (err != nil) != want {
				t.Errorf("%s: Save = %v; want a write: %t", when, err, want)
			}
		}
		s.alive = s.alive.Add(-aliveEvery)
		wantWrite("without sessions", false)
		s.join("web1", 0)
		wantWrite("with a session", true)
		wantWrite("a moment later", false)
	})
}

func TestStopLeavesAStoreWithAProblemAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		s.faults.FailAll("(*Watcher).write")
		s.Stop(t.Context())
		s.wantLogged("cannot store which machines are online", 1)

		checkpoint := filepath.Join(s.Dir.Path(), "checkpoint")
		synctest.Wait()
		s.must(os.RemoveAll(checkpoint))
		s.must(os.Mkdir(checkpoint, 0o700))
		s.must(s.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: "test"}))
		wait.Until(t, "the store has a problem", func() bool { return s.Storage.Problem() != "" })
		s.Stop(t.Context())
		s.wantLogged("cannot store which machines are online", 1)
		s.must(os.Remove(checkpoint))
	})
}
