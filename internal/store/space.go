package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"dominion/internal/store/scan"
	"dominion/internal/store/sqlite"
	"dominion/internal/sys/diskfree"
)

// FullBelow is the free space, in bytes, below which a disk is full. It exceeds a piece of the reserve.
const FullBelow = 1 << 20

// Size returns the bytes of the store's data, which a backup has to copy.
func (db *DB) Size(ctx context.Context) (int64, error) {
	return scan.One(ctx, db.q, scan.Int, "size", db.engine.SizeQuery())
}

// measureFreeSpace returns the free bytes of the disk with an SQLite store. PostgreSQL does not report them, so its
// disk has no limit.
func (db *DB) measureFreeSpace() int64 {
	if file, isFile := db.engine.(sqlite.File); isFile {
		if free, _, ok := diskfree.Of(string(file)); ok {
			return free
		}
	}
	return math.MaxInt64
}

func (db *DB) hasFreeSpace() bool { return db.measureFreeSpace() >= FullBelow }

// IsDiskCrowded reports whether less than a fifth of an SQLite store's disk is free. Large outputs and backups fail
// long before the disk is full, so the space of deleted rows should then go back to it.
func (db *DB) IsDiskCrowded() bool {
	file, isFile := db.engine.(sqlite.File)
	if !isFile {
		return false
	}
	free, total, ok := diskfree.Of(string(file))
	return ok && free < total/5
}

// DiskProblem says that the store's disk is full and what to do, or returns "". Unlike Problem, it outlasts a write
// that succeeds on the reserve.
func (db *DB) DiskProblem() string {
	text := db.describeFullDisk()
	if db.hasFreeSpace() && db.Problem() != text {
		return ""
	}
	return text
}

func (db *DB) describeFullDisk() string {
	return fmt.Sprintf("the disk with the store %s is full; free some space, or lower retention in overlord.yaml "+
		"and restart the overlord", db.place)
}

// ErrBeingRead says that a reader has kept the store from freeing space, so that another attempt may free more.
var ErrBeingRead = errors.New("a reader keeps the store from freeing space")

// Shrink is for a full or crowded disk. It drops the outputs beyond their limit, and gives the space of all deleted
// rows of an SQLite store back to the disk. It returns ErrBeingRead if a reader was in its way, or in that of a
// deletion since the last call.
func (db *DB) Shrink(ctx context.Context) error { return askWriter(ctx, db.shrinks) }

// minRelease is the least number of bytes for which Shrink does any work.
const minRelease = 256 << 10

// A shrinker is a link that can give space back to its disk. Only SQLite's is one.
type shrinker interface {
	wiper
	MeasureFreePages(ctx context.Context) int64
	MeasureLog() int64
	ReleaseFreePages(ctx context.Context) error
}

func (w *writer) shrink(ctx context.Context) (err error) {
	for w.dropSomeOutputs(ctx) {
		w.group(ctx, w.gather(nil)) // A stop must not wait for all of them.
	}
	if link, ok := w.link.(shrinker); ok && w.holdsUnusedSpace(ctx, link) {
		err = w.borrowReserve(ctx, link, func() {})
	}

	w.db.mu.Lock()
	isCheckpointMissing := w.db.problems.outside != ""
	w.db.mu.Unlock()
	if isCheckpointMissing && w.db.hasFreeSpace() {
		w.db.publish(w.db.Checkpoint())
	}

	if err == nil && w.hasMetReader {
		err = ErrBeingRead
	}
	w.hasMetReader = false
	return err
}

func (w *writer) holdsUnusedSpace(ctx context.Context, link shrinker) bool {
	isLogInTheWay := w.db.wanted.Load() > 0 && link.MeasureLog() >= minRelease
	return isLogInTheWay || link.MeasureFreePages(ctx) >= minRelease
}

// retryDeletions runs a group that hit a full disk again, if it has a write that deletes. Only that write gets room
// from the reserve. It reports whether it took over the group.
func (w *writer) retryDeletions(ctx context.Context, ops []*op, full error) bool {
	link, canShrink := w.link.(shrinker)
	at := slices.IndexFunc(ops, func(o *op) bool { return o.deletes })
	if !canShrink || at < 0 || w.isBorrowing {
		return false
	}

	w.rollbackGroup(ctx)
	w.carryOut(ctx, slices.Concat(ops[:at], ops[at+1:]))

	deletion := ops[at : at+1]
	hasRun := false
	err := w.borrowReserve(ctx, link, func() {
		hasRun = true
		w.carryOut(ctx, deletion)
	})
	if err != nil {
		w.db.log.Debug("cannot release the store's unused disk space", "error", err)
	}
	if !hasRun {
		refuse(deletion, w.failed(ctx, full))
	}
	return true
}

// borrowReserve runs work with an empty write-ahead log and most of the reserve's space, because even a deletion is
// written to that log first. Then it frees the log and the deleted pages, and takes the reserve back. No other write
// runs meanwhile, so stops lose nothing. They keep a quarter even if another program takes the space.
func (w *writer) borrowReserve(ctx context.Context, link shrinker, work func()) error {
	w.isBorrowing = true
	defer func() { w.isBorrowing = false }()

	path := w.reservePath()
	if info, err := os.Stat(path); err == nil {
		w.reserveFound = max(w.reserveFound, info.Size())
		if err := os.Truncate(path, min(info.Size(), w.reserveFound/4)); err != nil {
			return err
		}
		defer w.restoreReserve(info.Size())
	}

	if emptied, err := link.TryEmptyLog(ctx); !emptied {
		w.hasMetReader = w.hasMetReader || err == nil
		return err
	}
	work()
	return link.ReleaseFreePages(ctx)
}

// restoreReserve gives the reserve its former size, as far as the disk has room.
func (w *writer) restoreReserve(size int64) {
	if sqlite.AllocateReserve(w.reservePath(), size) != nil {
		w.reserved = false
	}
}
