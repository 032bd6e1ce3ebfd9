//go:build system

package store_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest/smalldisk"
	"dominion/internal/work/job"
)

// TestOpenOnFullDisk fills the disk under a store that is closed. It runs alone: a process that another test is
// starting holds the store's deleted files until its exec, and would free their room after the disk was filled.
func TestOpenOnFullDisk(t *testing.T) {
	dir := smalldisk.New(t, "2m")
	path, k := file(filepath.Join(dir, "store.db")), new(storetest.Keeper)
	opt := storetest.Options(t, k)
	closeDB(t, path.Open(t, opt))
	ballast, err := os.Create(filepath.Join(dir, "ballast"))
	for err == nil {
		_, err = ballast.Write(make([]byte, 4096)) // a larger one fails while there is still room
	}
	if err := errors.Join(err, ballast.Close()); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fill the disk: %v", err)
	}
	if _, err := store.Open(t.Context(), string(path), opt); err == nil || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("Open = %v; want that the disk is full", err)
	}
	if err := os.Remove(ballast.Name()); err != nil {
		t.Fatal(err)
	}
	closeDB(t, path.Open(t, opt))
}

// TestFullDisk writes until the disk is full.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := smalldisk.New(t, "2m")
	path, k := file(filepath.Join(dir, "store.db")), new(storetest.Keeper)
	opt := storetest.Options(t, k)
	db := path.Open(t, opt)
	j := storetest.Job(time.Now())
	storetest.AddJob(t, db, &j)
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 512<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	stored, err := fillUp(t, db, j.ID)
	if call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "is full") {
		t.Fatalf("write on a full disk = %v; want unavailable, and that it is full", err)
	}
	if !strings.Contains(db.Problem(), "is full") {
		t.Errorf("Problem = %q; want that the disk is full", db.Problem())
	}
	if _, err := db.Job(t.Context(), j.ID); err != nil {
		t.Errorf("read on a full disk: %v", err)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	storetest.Update(t, db, func(tx *store.Tx) error {
		return tx.AddResults(t.Context(), j.ID, []job.Group{{Number: stored, Output: []byte("1")}})
	})
	if db.Problem() != "" {
		t.Errorf("Problem with room again = %q", db.Problem())
	}
	if r := storetest.Verify(t, db, nil); r.Results != int64(stored+1) {
		t.Errorf("%d results are stored; want the %d that were acknowledged", r.Results, stored+1)
	}
	closeDB(t, db)
	opt.Outside = storetest.Outside(k.Note())
	db = path.Open(t, opt)
	defer db.Close()
	if db.AuditProblem() != "" {
		t.Errorf("AuditProblem = %q", db.AuditProblem())
	}
	storetest.Verify(t, db, k.Note())
}

// fillUp stores outputs until an error, and gives how many were stored.
func fillUp(t *testing.T, db *store.DB, jobID call.JobID) (int, error) {
	for i := range 1000 {
		err := db.Update(t.Context(), func(tx *store.Tx) error {
			return tx.AddResults(t.Context(), jobID, []job.Group{{Number: i, Folded: "web1", Count: 1, Output: bytes.Repeat([]byte{byte(i)}, 50_000)}})
		})
		if err != nil {
			return i, err
		}
	}
	return 1000, nil
}
