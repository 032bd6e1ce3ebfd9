//go:build system

package overlord

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/server/retention"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/smalldisk"
)

// openOnSmallDisk returns an overlord, and a function that fills its disk up to so many free bytes.
func openOnSmallDisk(t *testing.T) (o *idle, leaveFree func(int64)) {
	disk, cfg := smalldisk.New(t, "64m"), freshConfig(t)
	cfg.State = filepath.Join(disk, "state")
	cfg.Hooks.Dir = t.TempDir()
	o = openIdle(t, cfg)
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
