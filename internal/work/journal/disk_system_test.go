//go:build system

package journal

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/testing/fleettest/smalldisk"
)

// fill takes all room on a small disk, until free is called.
func fill(t *testing.T, dir string) (free func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	wantError(t, "filling the disk", os.WriteFile(path, make([]byte, 1<<20), 0o600), syscall.ENOSPC)
	return func() { ok(t, os.Remove(path)) }
}

func TestNoJournalBeginsOnAFullDisk(t *testing.T) {
	t.Parallel()
	dir := smalldisk.New(t, "64k")
	fill(t, dir)
	_, err := Open(dir, Options{})
	wantError(t, "Open", err, syscall.ENOSPC)
}

func TestNoJobStartsUntilAnEarlierResultIsWritten(t *testing.T) {
	t.Parallel()
	dir := smalldisk.New(t, "512k")
	opt, log := withLog()
	j := open(t, dir, opt)
	first, second, waits := start(t, j), start(t, j), receive(t, j)
	big := &fleetpb.Result{Output: make([]byte, 100_000)}
	free := fill(t, dir)
	wantCode(t, j.Finish(first, big), call.Unavailable)
	wantCode(t, j.Finish(second, big), call.Unavailable)
	wantCode(t, j.Start(waits), call.Unavailable) // The start alone would fit into the file's last page.
	j.Release(second)
	free()
	ok(t, j.Start(waits))
	wantLogged(t, log, "journal cannot be written", 1)
	wantLogged(t, log, `journal is writable again; accepting calls" late_records=2`, 1)
	j = reopenWithSameCounts(t, j, dir)
	wantResult(t, j, first, big)
}
