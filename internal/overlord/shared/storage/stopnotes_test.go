package storage_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
)

// leaveUnstored queues a stop that the store does not take, and returns what the operator is told.
func (s *site) leaveUnstored(actor, object string) error {
	s.faults.FailAll("StoreStop")
	note := s.NewStopNote(unstoredstops.JobCancel, actor, object)
	return s.StoreStop(note, func(context.Context, *store.Tx) error { return nil })(s.t.Context())
}

func (s *site) wantRedoneAfterRestart(want ...string) {
	s.t.Helper()
	must(s.t, s.start())
	var got []string
	must(s.t, s.RedoStops(s.t.Context(), func(ctx context.Context, n *unstoredstops.Note) error {
		got = append(got, n.Object+" by "+caller.From(ctx).Actor())
		return nil
	}))
	if !slices.Equal(got, want) {
		s.t.Errorf("redone: %q; want %q", got, want)
	}
}

func TestUnstoredStopsAreRedoneOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		wantError(t, s.leaveUnstored("local/root", "first"), "even after a restart; offline")
		wantError(t, s.leaveUnstored("operator/ann", "second"), "even after a restart; offline")
		s.wantRedoneAfterRestart("first by local/root", "second by operator/ann")
		s.wantRedoneAfterRestart()
	})
}

func TestStoredStopLeavesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		wantError(t, s.leaveUnstored("local/root", "job"), "even after a restart")
		s.faults.Mend()
		time.Sleep(2 * time.Second)
		_, err := s.dir.ReadFile(statedir.Stops)
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading the file gives %v; want it gone", err)
		}
	})
}

func TestStopOutlastsStartsThatCannotStoreIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		wantError(t, s.leaveUnstored("local/root", "job"), "even after a restart")

		must(t, s.start())
		failToRead := func(context.Context, *unstoredstops.Note) error { return call.Errorf(call.Unavailable, "away") }
		wantError(t, s.RedoStops(t.Context(), failToRead), "away")

		must(t, s.start())
		must(t, s.RedoStops(t.Context(), func(_ context.Context, n *unstoredstops.Note) error {
			wantError(t, s.leaveUnstored(n.Actor, n.Object), "not stored yet")
			return nil
		}))
		s.wantRedoneAfterRestart("job by local/root")
	})
}

func TestStopThatNoFileTakesWarnsOfARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		must(t, s.dir.Root().Mkdir(statedir.Stops, 0o700))
		wantError(t, s.leaveUnstored("local/root", "job"), "a restart before it succeeds would undo the change")
		must(t, s.dir.Remove(statedir.Stops))
		wantError(t, s.leaveUnstored("local/root", strings.Repeat("x", 16<<20)), "a restart before it succeeds "+
			"would undo the change")
	})
}

const validNotes = `[{"kind":"job.cancel","actor":"local/root","object":"job","version":3}]`

func TestDamagedFileOfStopsIsSetAside(t *testing.T) {
	s := newSite(t)
	for name, text := range map[string]string{
		"empty":            "",
		"cut short":        validNotes[:40],
		"null":             "[null]",
		"negative version": strings.Replace(validNotes, "3", "-3", 1),
		"too large":        validNotes + strings.Repeat(" ", 16<<20),
	} {
		must(t, s.dir.WriteFile(statedir.Stops, []byte(text)))
		s.wantRedoneAfterRestart()
		kept, err := s.dir.Root().ReadFile(statedir.DamagedStops)
		if err != nil || string(kept) != text {
			t.Errorf("%s: the file is not set aside: %v", name, err)
		}
	}
}
