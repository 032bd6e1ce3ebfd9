package snapshot

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func ignoreProgress(int64, int64, string) {}

// openStore returns an open store with two jobs, which have six records.
func openStore(t *testing.T) (*store.DB, string, store.Options) {
	t.Helper()
	keeper := new(storetest.Keeper)
	path, opt := filepath.Join(t.TempDir(), "store.db"), storetest.Options(t, keeper)
	db, err := store.Open(t.Context(), path, opt)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })

	storetest.AddHistory(t, db, []string{"web1", "web2"})
	opt.Outside = storetest.Outside(keeper.Note())
	return db, path, opt
}

func TestSnapshotIsMarkedAndTakesLaterBans(t *testing.T) {
	db, path, opt := openStore(t)
	ctx, file := t.Context(), path+".snapshot"
	source, err := OpenSource(ctx, path)
	must(t, err)
	defer source.Close()
	_, err = source.Snapshot(ctx, file, time.Now(), ignoreProgress)
	must(t, err)

	c, err := InspectSnapshot(ctx, file, opt, ignoreProgress)
	must(t, err)
	if !c.Restored || c.LogID != db.LogID() || c.Jobs != 2 || c.Log.Size != 6 || c.Log.Problem != nil {
		t.Errorf("contents %+v, log %+v; want a marked copy with 2 jobs and 6 valid records", c, c.Log)
	}

	ban := &store.Restore{Banned: map[string]string{"minion/web1": "stolen"}}
	storetest.Update(t, db, func(tx *store.Tx) error { return tx.SetRestore(ctx, ban) })
	for _, want := range []int{1, 0} {
		if n, err := source.CarryRevocations(ctx, file); n != want || err != nil {
			t.Errorf("CarryRevocations = %d, %v; want %d", n, err, want)
		}
	}
}

func TestCopyFillsOnlyAnEmptyDatabase(t *testing.T) {
	db, path, opt := openStore(t)
	must(t, db.Close())
	copied, err := Copy(t.Context(), path, path+".copy", opt, ignoreProgress)
	must(t, err)
	if copied.Log.Size != 6 {
		t.Errorf("the copy has %d records; want 6", copied.Log.Size)
	}

	_, err = Copy(t.Context(), path, path+".copy", opt, ignoreProgress)
	if err == nil || !strings.Contains(err.Error(), "already contains tables") {
		t.Errorf("a second copy: %v; want a refusal", err)
	}
}
