package overlord

import (
	"cmp"
	"math"

	"dominion/internal/diskfree"
)

const (
	keepFreeLeast = 1 << 30   // bytes that files leave free for the store, or a tenth of the disk
	outputsLeave  = 256 << 20 // bytes that outputs leave free for orders and records, or a tenth of a small disk
	storeReserve  = 8 << 20   // bytes for revocations on a full disk
)

// blobDisk is the disk under the directory of files.
type blobDisk struct {
	dir      string
	keepFree int64 // 0: the default
}

// Spare implements blob.Disk.
func (d blobDisk) Spare() int64 {
	free, total, ok := diskfree.Of(d.dir)
	if !ok {
		return math.MaxInt64 / 2
	}
	return free - cmp.Or(d.keepFree, max(total/10, keepFreeLeast))
}

// spareForOutputs returns how many bytes the outputs of jobs may still take of the disk under an
// SQLite file. PostgreSQL does not tell how full its disk is.
func (o *Overlord) spareForOutputs() int64 {
	free, total, ok := diskfree.Of(o.storeAddress())
	if !ok {
		return math.MaxInt64 / 2
	}
	return free - min(total/10, outputsLeave)
}

// diskWarning says for status that the store's disk has no room for large outputs; empty: it has.
func (o *Overlord) diskWarning() string {
	if o.spareForOutputs() > 2*maxResult {
		return ""
	}
	return "the disk under the store is nearly full, so large outputs of jobs are not kept; make room there"
}
