//go:build system

package journal

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"dominion/api/fleetpb"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/smalldisk"
)

func TestCompactionWithoutRoomLosesNothing(t *testing.T) {
	t.Parallel()
	big := &fleetpb.Result{Output: make([]byte, 300_000)}
	for _, results := range []int{0, 1} {
		dir := smalldisk.New(t, "512k")
		j := open(t, dir, Options{})
		for range results {
			run(t, j, big)
		}
		if results == 0 {
			fill(t, dir)
		}
		wantError(t, "rewrite", j.rewrite(), syscall.ENOSPC)
		if j = reopen(t, j, dir, Options{Strict: true}); len(j.Finished("dc1", 9)) != results {
			t.Errorf("%d jobs are left; want %d", j.Len(), results)
		}
	}
}

func TestCompactionGivesNoReserveAway(t *testing.T) {
	t.Parallel()
	for _, isNearlyFull := range []bool{false, true} {
		dir := smalldisk.New(t, "512k")
		j := open(t, dir, Options{})
		ok(t, diskfree.Reserve(filepath.Join(dir, fileName), 128<<10))
		if isNearlyFull { // The compacted file fits, but its reserve does not.
			ok(t, os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 350<<10), 0o600))
			wantError(t, "rewrite", j.rewrite(), syscall.ENOSPC)
		} else {
			ok(t, j.rewrite())
		}
		fill(t, dir)
		run(t, j, &fleetpb.Result{Output: make([]byte, 100_000)})
	}
}
