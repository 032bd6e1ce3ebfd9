package jobs

import (
	"math"

	"dominion/internal/diskfree"
)

const outputsLeave = 256 << 20 // bytes that outputs leave free for orders and records, or a tenth of a small disk

// spareForOutputs returns how many bytes the outputs of jobs may still take of the disk under an
// SQLite file. PostgreSQL does not tell how full its disk is.
func (jm *Manager) spareForOutputs() int64 {
	free, total, ok := diskfree.Of(jm.Config.StoreAddress())
	if !ok {
		return math.MaxInt64 / 2
	}
	return free - min(total/10, outputsLeave)
}

// DiskWarning says for status that the store's disk has no room for large outputs; empty: it has.
func (jm *Manager) DiskWarning() string {
	if jm.spareForOutputs() > 2*maxResult {
		return ""
	}
	return "the disk under the store is nearly full, so large outputs of jobs are not kept; make room there"
}
