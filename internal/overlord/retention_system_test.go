//go:build system

package overlord

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/server/retention"
	"dominion/internal/store"
	"dominion/internal/store/sqlite"
	"dominion/internal/store/storetest"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/smalldisk"
	"dominion/internal/work/job"
)

// openOnSmallDisk returns an overlord, and a function that fills its disk up to so many free bytes.
func openOnSmallDisk(t *testing.T) (o *idle, leaveFree func(int64)) {
	disk, cfg := smalldisk.New(t, "64m"), freshConfig(t)
	cfg.State = filepath.Join(disk, "state")
	cfg.Hooks.Dir = t.TempDir()
	o = openIdleWith(t.Context(), t, cfg) // A copy of the template would have a smaller write-ahead log.
	synctest.Wait()
	return o, func(bytes int64) {
		free, _, _ := diskfree.Of(disk)
		f, err := os.CreateTemp(disk, "")
		must(t, err)
		defer f.Close()
		_, err = f.Write(make([]byte, free-bytes))
		must(t, err)
	}
}

func TestClockIsTrustedAfterDaysOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, leaveFree := openOnSmallDisk(t)
		o.MarkClock(t.Context())
		c := retention.New(o.Core, o.files, o.targets.Inventories)
		for range 3 * 24 {
			time.Sleep(time.Hour)
			leaveFree(0)
			c.FreeFullDisk(t.Context())
		}

		must(t, o.OpenClock(t.Context()))
		time.Sleep(time.Second)
		if _, sure := o.TrustedTime(); !sure {
			t.Error("the next start doubts the clock, so a shorter retention would delete nothing")
		}
		for _, message := range []string{"nothing left that it can delete", "the store is not accepting writes"} {
			if n := o.log.count(message); n != 1 {
				t.Errorf("the log has %q %d times; want once", message, n)
			}
		}
	})
}

// storeAndDeleteOutputs leaves 8 MiB of unused pages in the store.
func storeAndDeleteOutputs(t *testing.T, db *store.DB) {
	ctx := t.Context()
	j := storetest.Job(time.Now().Add(-48 * time.Hour))
	storetest.AddJob(t, db, &j)
	for i := range 32 {
		group := job.Group{Number: i, Folded: "web1", Count: 1, Output: bytes.Repeat([]byte{byte(i + 1)}, 256<<10)}
		must(t, db.Update(ctx, func(tx *store.Tx) error { return tx.AddResults(ctx, j.ID, []job.Group{group}) }))
	}
	must(t, db.Update(ctx, func(tx *store.Tx) error { return tx.CloseJob(ctx, j.ID, j.Created, call.Counts{}, "") }))
	_, err := db.Pruner(store.Retention{Jobs: time.Hour}).Run(ctx)
	must(t, err)
}

func TestReaderOnlyDelaysTheFreeingOfAFullDisk(t *testing.T) {
	t.Parallel()
	for name, freedMeanwhile := range map[string]int{"still full": 0, "nearly full": 2 * store.FullBelow} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				o, leaveFree := openOnSmallDisk(t)
				storeAndDeleteOutputs(t, o.Storage.DB)
				other := filepath.Join(o.Config.State, "other")
				must(t, os.WriteFile(other, make([]byte, freedMeanwhile), 0o600))

				pool, err := sqlite.File(filepath.Join(o.Config.State, "store.db")).OpenExisting(sqlite.ReadOnly)
				must(t, err)
				defer pool.Close()
				reader, err := pool.BeginTx(t.Context(), nil)
				must(t, err)
				must(t, reader.QueryRowContext(t.Context(), "SELECT count(*) FROM jobs").Scan(new(int)))

				leaveFree(0)
				c := retention.New(o.Core, o.files, o.targets.Inventories)
				c.FreeFullDisk(t.Context())
				if o.Storage.DB.DiskProblem() == "" {
					t.Fatal("the reader was not in the way")
				}
				if o.log.count("nothing left that it can delete") > 0 {
					t.Error("the log says that nothing can be deleted")
				}

				must(t, reader.Rollback())
				must(t, os.Remove(other))
				c.FreeFullDisk(t.Context())
				if free, _, _ := diskfree.Of(o.Config.State); free < 6<<20 {
					t.Errorf("the disk has %d bytes free; want most of the 8 MiB that were deleted", free)
				}
			})
		})
	}
}

func TestEventOpensBeforeTheDiskIsTooFullForBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, leaveFree := openOnSmallDisk(t)
		isOpen := func(ctx context.Context) bool {
			for _, part := range o.AllParts {
				for _, task := range part.Tasks {
					if task.What == "check the disk space for backups" {
						must(t, task.Do(ctx))
					}
				}
			}
			must(t, o.status.RaiseNotices(ctx))
			open, err := o.Storage.DB.OpenEventsOf(ctx, o.Config.Name)
			must(t, err)
			return len(open) == 1 && open[0].Name == "overlord-disk"
		}
		if isOpen(t.Context()) {
			t.Error("a new installation has the event")
		}

		size, err := o.Storage.DB.Size(t.Context())
		must(t, err)
		leaveFree(3*size + backupstatus.Margin(64<<20) + 256<<10)
		if !isOpen(t.Context()) {
			t.Error("two backups just fit, and no event is open")
		}
	})
}
