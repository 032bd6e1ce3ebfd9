package fileop

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sync/errgroup"

	"dominion/internal/sys/linux"
)

const (
	manyFiles     = 8  // Fewer files are not worth syncing a whole file system.
	parallelSyncs = 16 // The kernel joins the flushes of syncs that overlap.
)

// ShareOfOpenFiles returns one of so many parts of the descriptors that this process may have, from 1 to most. A batch
// that keeps its files open for SyncAll must leave enough for others.
func ShareOfOpenFiles(parts, most int) int {
	var limit syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) // After an error, batches have one file.
	return int(min(max(limit.Cur/uint64(parts), 1), uint64(most)))
}

// writebackStep is how much of a growing file is handed to the disk at once.
const writebackStep = 8 << 20

// WriteBehind lets the disk work while a file grows from one size to another, so that the final sync is short.
func WriteBehind(f *os.File, from, to int64) {
	if first, end := from-from%writebackStep, to-to%writebackStep; end > first {
		linux.StartWriteback(f, first, end-first)
	}
}

// SyncAll puts files and directories on the disk, and returns the error of each. It is many times faster than syncing
// one after the other.
func SyncAll(files []*os.File) []error {
	return SyncAllOr(files, func(i int) error { return files[i].Sync() })
}

// SyncAllOr is like SyncAll, but calls syncOne for each file that needs a sync of its own. Several calls run at once.
func SyncAllOr(files []*os.File, syncOne func(i int) error) []error {
	errs, synced := make([]error, len(files)), make(map[uint64]bool)
	var group errgroup.Group
	group.SetLimit(parallelSyncs)
	for i, f := range files {
		info, err := f.Stat()
		if errs[i] = err; err != nil {
			continue
		}
		device := uint64(info.Sys().(*syscall.Stat_t).Dev) //nolint:unconvert // It has another type on other systems.
		if _, tried := synced[device]; !tried {
			synced[device] = len(files) >= manyFiles && linux.SyncQuietFileSystem(f)
		}
		if synced[device] {
			errs[i] = linux.WritebackError(f)
			continue
		}
		group.Go(func() error {
			err := syncOne(i)
			if !info.IsDir() || !errors.Is(err, syscall.EINVAL) { // Some file systems sync no directory.
				errs[i] = err
			}
			return nil
		})
	}
	_ = group.Wait() // The errors are in errs.
	return errs
}
