package store

import (
	"context"
	"time"

	"dominion/internal/store/sqlite"
	"dominion/internal/sys/diskfree"
)

const (
	// leastOutputs is how many bytes of the newest outputs stay whatever fills the disk, at most 1/16 of its size.
	leastOutputs = 64 << 20
	// maxExtraDrop limits how far below their limit the outputs are dropped at once.
	maxExtraDrop = 32 << 20
)

// MakeRoom drops the oldest outputs, as far as that helps the disk to take n more bytes.
func (db *DB) MakeRoom(ctx context.Context, n int64) error {
	db.wanted.Add(n)
	defer db.wanted.Add(-n)
	return db.Shrink(ctx)
}

// diskShortage is what an SQLite store's disk lacks of Options.KeepFree.
type diskShortage struct {
	link     shrinker
	missing  int64 // So many more bytes should be free.
	reusable int64 // The store could give so many back without deleting anything.
	keepFree int64
	total    int64
}

func (w *writer) measureShortage(ctx context.Context) (s diskShortage, isShort bool) {
	file, isFile := w.db.engine.(sqlite.File)
	link, canShrink := w.link.(shrinker)
	if !isFile || !canShrink || w.db.opt.KeepFree == 0 || w.outputBytes == 0 {
		return s, false
	}

	free, total, ok := diskfree.Of(string(file))
	keepFree := min(w.db.opt.KeepFree, total/4)
	missing := keepFree + w.db.wanted.Load() - free
	if !ok || missing <= 0 {
		return s, false
	}
	reusable := link.MeasureFreePages(ctx) + link.MeasureLog()
	return diskShortage{link: link, missing: missing, reusable: reusable, keepFree: keepFree, total: total}, true
}

// findOutputLimit returns the smaller of MaxOutput and the bytes of output that the disk allows.
func (w *writer) findOutputLimit(ctx context.Context) int64 {
	s, isShort := w.measureShortage(ctx)
	if !isShort {
		return w.db.opt.MaxOutput
	}
	allowed := max(w.outputBytes+s.reusable-s.missing, min(leastOutputs, s.total/16))
	return min(w.db.opt.MaxOutput, allowed)
}

// makeRoom drops the outputs of old jobs while they exceed their limit. On a full disk it leaves that to Shrink, which
// is not repeated after every write.
func (w *writer) makeRoom(ctx context.Context) {
	for w.outputBytes > w.findOutputLimit(ctx) && w.db.DiskProblem() == "" {
		if !w.dropSomeOutputs(ctx) {
			break
		}
	}
	w.releaseSpace(ctx)
}

// releaseSpace gives the space of dropped outputs back to a disk that is short of it.
func (w *writer) releaseSpace(ctx context.Context) {
	s, isShort := w.measureShortage(ctx)
	isWorthIt := isShort && s.reusable >= s.keepFree/4
	if !isWorthIt || time.Since(w.releaseFailed) < time.Minute || w.db.DiskProblem() != "" {
		return
	}

	isEmptied, err := s.link.TryEmptyLog(ctx) // If a reader is in the way, the next write tries again.
	if isEmptied {
		err = s.link.ReleaseFreePages(ctx)
	}
	if err != nil {
		w.releaseFailed = time.Now()
		w.db.log.Debug("cannot release the store's unused disk space", "error", err)
	}
}

// dropSomeOutputs drops outputs in one transaction if they exceed their limit, and reports whether it dropped any.
func (w *writer) dropSomeOutputs(ctx context.Context) bool {
	before := w.outputBytes
	limit := w.findOutputLimit(ctx)
	if w.away != nil || before <= limit || w.db.AuditProblem() != "" {
		return false
	}

	o := &op{deletes: true, done: make(chan struct{})}
	o.fn = func(tx *Tx) error {
		// The write-ahead log gets a page for each one that is cleared.
		steps := max(w.db.measureFreeSpace()/4/pruneBytes, 1)
		left := pruneBudget{rows: steps * pruneRows, bytes: steps * pruneBytes}
		return tx.dropOldest(ctx, before-limit+min(limit/10, maxExtraDrop), limit/2, left)
	}
	w.group(ctx, []*op{o})

	if o.err != nil && w.db.Problem() == "" { // Otherwise the problem is in the log already.
		w.db.log.Error("cannot remove the output of old jobs", "error", o.err)
	}
	return o.err == nil && w.outputBytes < before
}
