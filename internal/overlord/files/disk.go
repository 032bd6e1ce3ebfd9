package files

import (
	"cmp"
	"math"

	"dominion/internal/diskfree"
)

const keepFreeLeast = 1 << 30 // bytes kept free for the store; a tenth of the disk if that is more

// blobDisk is the disk that holds the blob store.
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
