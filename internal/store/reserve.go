package store

import (
	"context"
	"math"
	"os"
	"path/filepath"

	"dominion/internal/store/pgurl"
	"dominion/internal/store/sqlite"
	"dominion/internal/sys/diskfree"
)

// A SQLite store reserves disk space in a file beside it. On a full disk an urgent write gets a piece.
const reservePiece = 64 << 10

// urgency says how much of the reserve a write may use.
type urgency int

const (
	ordinary  urgency = iota // An ordinary write uses none.
	important                // An important write leaves half, for urgent ones.
	urgent                   // An urgent write leaves an eighth, for the next start.
)

// bytesToLeave returns how much of the reserve a write must leave. size is that of a full reserve. found is what this
// process has had of it, which is less after starts on a full disk; those must not keep anybody from revoking.
func (u urgency) bytesToLeave(size, found int64) int64 {
	switch u {
	case urgent:
		return found / 8
	case important:
		return size / 2
	}
	return math.MaxInt64
}

type urgencyKey struct{}

func urgencyOf(ctx context.Context) urgency {
	u, _ := ctx.Value(urgencyKey{}).(urgency)
	return u
}

// Important is like Urgent, for everyday writes that can also stop something, such as a change of a group. A script
// may repeat them without end, so they get only half of the reserve. An urgent context stays urgent.
func Important(ctx context.Context) context.Context {
	return context.WithValue(ctx, urgencyKey{}, max(important, urgencyOf(ctx)))
}

// Urgent returns a context for writes that stop something. They may use the reserve (see Options.Reserve), and they
// succeed while the audit log has a problem (see AppendOwed).
func Urgent(ctx context.Context) context.Context { return context.WithValue(ctx, urgencyKey{}, urgent) }

// ReservePath returns the file of the reserve; empty: there is none.
func (w *writer) reservePath() string {
	if f, ok := w.db.engine.(sqlite.File); ok && w.db.opt.Reserve > 0 {
		return f.ReservePath()
	}
	return ""
}

// MakeRoomToStart frees a part of the reserve if the store at place is a file on a full disk, and reports whether it
// did.
func MakeRoomToStart(place string) bool {
	return !pgurl.IsURL(place) && sqlite.File(place).MakeRoomToStart()
}

// reserveSize returns the size of the full reserve on a disk of so many bytes.
func (w *writer) reserveSize(disk int64) int64 { return min(w.db.opt.Reserve, disk/16) }

// fillReserve refills the reserve if twice its size is free on the disk.
func (w *writer) fillReserve() {
	path := w.reservePath()
	if path == "" || w.reserved {
		return
	}
	free, total, ok := diskfree.Of(filepath.Dir(path))
	size := w.reserveSize(total)
	if !ok || free < 2*size {
		return
	}
	w.reserved = true // even after an error, which would only repeat
	if err := sqlite.AllocateReserve(path, size); err != nil {
		w.db.log.Warn("cannot reserve disk space, so revocations may fail when the disk is full", "error", err)
	}
}

// retryUrgent frees a piece of the reserve for a group that hit a full disk. It retries the writes that may use that
// piece, and refuses the others. It reports whether it did so.
func (w *writer) retryUrgent(ctx context.Context, ops []*op, full error) bool {
	path := w.reservePath()
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	_, total, _ := diskfree.Of(filepath.Dir(path)) // If the size is unknown, no half is held back.
	w.reserveFound = max(w.reserveFound, info.Size())

	var retried, refused []*op
	for _, o := range ops {
		if info.Size() > o.urgency.bytesToLeave(w.reserveSize(total), w.reserveFound) {
			retried = append(retried, o)
		} else {
			refused = append(refused, o)
		}
	}
	if len(retried) == 0 || os.Truncate(path, max(info.Size()-reservePiece, 0)) != nil {
		return false
	}

	w.reserved = false
	refuse(refused, w.failed(ctx, full))
	w.carryOut(ctx, retried)
	return true
}
