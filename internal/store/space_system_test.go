//go:build system

package store_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/sqlite"
	"dominion/internal/store/storetest"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/smalldisk"
	"dominion/internal/work/job"
)

// fillWithJobs stores closed jobs until the disk is full. So the write-ahead log ends up with pages for which the
// store's file has no room.
func fillWithJobs(t *testing.T, db *store.DB, at time.Time, outputsEach int) {
	t.Helper()
	ctx := t.Context()
	var err error
	for err == nil {
		j := storetest.Job(at)
		err = db.Update(ctx, func(tx *store.Tx) (err error) {
			order := &auditpb.Record{Actor: "operator/" + j.Operator, Action: "order", Subject: j.ID.String()}
			if j.Record, err = tx.Audit(order); err != nil {
				return err
			}
			return tx.AddJob(ctx, j)
		})
		for i := 0; i < outputsEach && err == nil; i++ {
			group := job.Group{Number: i, Folded: "web1", Count: 1, Output: bytes.Repeat([]byte{byte(i + 1)}, 200_000)}
			err = db.Update(ctx, func(tx *store.Tx) error { return tx.AddResults(ctx, j.ID, []job.Group{group}) })
		}
		if err == nil {
			err = db.Update(ctx, func(tx *store.Tx) error { return tx.CloseJob(ctx, j.ID, at, call.Counts{}, "") })
		}
	}
	if db.DiskProblem() == "" {
		t.Fatalf("the last write failed with %v; want a full disk", err)
	}
}

func wantIntact(t *testing.T, db *store.DB, path string) {
	t.Helper()
	storetest.Verify(t, db, nil)
	pool, err := sqlite.File(path).OpenExisting(sqlite.ReadOnly)
	if err != nil {
		t.Fatal(err)
	}
	var verdict string
	err = pool.QueryRowContext(t.Context(), "PRAGMA integrity_check").Scan(&verdict)
	if err := errors.Join(err, pool.Close()); err != nil || verdict != "ok" {
		t.Errorf("SQLite's integrity check says %q, %v", verdict, err)
	}
}

func countOutputBytes(t *testing.T, path string) (total int64) {
	t.Helper()
	pool, err := sqlite.File(path).OpenExisting(sqlite.ReadOnly)
	if err != nil {
		t.Fatal(err)
	}
	err = pool.QueryRowContext(t.Context(), "SELECT sum(length(output)) FROM results WHERE dropped = 0").Scan(&total)
	if err := errors.Join(err, pool.Close()); err != nil {
		t.Fatal(err)
	}
	return total
}

func wantSpaceAndReserve(t *testing.T, path string) {
	t.Helper()
	if free, total, _ := diskfree.Of(path); free < total/2 {
		t.Errorf("%d of %d bytes are free; want half", free, total)
	}
	if info, err := os.Stat(sqlite.File(path).ReservePath()); err != nil || info.Size() != 8<<20 {
		t.Errorf("the reserve is %+v, %v; want all 8 MiB", info, err)
	}
}

func TestPruningFreesADiskThatTheStoreHasFilled(t *testing.T) {
	t.Parallel()
	path := filepath.Join(smalldisk.New(t, "128m"), "store.db")
	opt := storetest.Options(t, new(storetest.Keeper))
	opt.Reserve = 8 << 20
	db := file(path).Open(t, opt)
	defer db.Close()

	for range 2 { // The second round writes into the holes of the first.
		fillWithJobs(t, db, time.Now().Add(-48*time.Hour), 3)
		did, err := db.Pruner(store.Retention{Jobs: 72 * time.Hour}).Run(t.Context())
		if err != nil || did != (store.Pruned{}) || db.Problem() == "" {
			t.Fatalf("with a long retention: pruned %+v, %v, problem %q; want no change", did, err, db.Problem())
		}

		_, err = db.Pruner(store.Retention{Jobs: time.Hour}).Run(t.Context())
		if err := errors.Join(err, db.Shrink(t.Context())); err != nil {
			t.Fatal(err)
		}
		wantSpaceAndReserve(t, path)
		wantIntact(t, db, path)
	}
}

func TestOutputsOfAJobLargerThanTheReserveGoOnAFullDisk(t *testing.T) {
	t.Parallel()
	path := filepath.Join(smalldisk.New(t, "128m"), "store.db")
	keeper := new(storetest.Keeper)
	opt := storetest.Options(t, keeper)
	opt.Reserve = 8 << 20
	db := file(path).Open(t, opt)
	fillWithJobs(t, db, time.Now(), 100)
	closeDB(t, db)

	store.MakeRoomToStart(path)
	opt.MaxOutput = 25 << 20
	opt.Outside = storetest.Outside(keeper.Note())
	db = file(path).Open(t, opt)
	defer db.Close()
	if err := db.Shrink(t.Context()); err != nil {
		t.Fatal(err)
	}
	kept := countOutputBytes(t, path)
	if kept < 10<<20 || kept > opt.MaxOutput {
		t.Errorf("%d bytes are kept; want the newest outputs, within the limit of 25 MiB", kept)
	}
	if size, err := db.Size(t.Context()); err != nil || size > kept+4<<20 {
		t.Errorf("Size = %d, %v; want little more than the %d bytes of outputs", size, err, kept)
	}
	if free, total, _ := diskfree.Of(path); free < total/2 {
		t.Errorf("%d of %d bytes are free; want half", free, total)
	}
	wantIntact(t, db, path)
}
