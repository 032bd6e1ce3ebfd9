package jobs

import (
	"context"
	"math"

	"dominion/internal/sys/diskfree"
)

const outputsLeave = 256 << 20 // bytes kept free for orders and records; at most a tenth of the disk

// spareForOutputs returns how many more bytes of output fit on the disk of an SQLite store. PostgreSQL
// does not report its free space, so it has no limit.
func (jm *Manager) spareForOutputs() int64 {
	free, total, ok := diskfree.Of(jm.Config.StoreAddress())
	if !ok {
		return math.MaxInt64 / 2
	}
	return free - min(total/10, outputsLeave)
}

// makeRoomForOutputs drops old outputs in favour of n bytes of new ones.
func (jm *Manager) makeRoomForOutputs(ctx context.Context, n int64) {
	if err := jm.Storage.DB.MakeRoom(ctx, n); err != nil {
		jm.Log.Debug("cannot make room for the output of a job", "error", err)
	}
}

// DiskProblem returns a text for status if the store's disk is full, or "".
func (jm *Manager) DiskProblem() string { return jm.Storage.DB.DiskProblem() }

// DiskWarning returns a warning for status if the store's disk has no room for large outputs, or "".
func (jm *Manager) DiskWarning() string {
	if jm.spareForOutputs() > 2*maxResult || jm.DiskProblem() != "" {
		return ""
	}
	return "the disk with the store is nearly full, so large outputs of jobs are not kept; free some space there"
}
