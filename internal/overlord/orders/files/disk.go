package files

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"time"

	"dominion/internal/store"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/fileop"
)

const (
	keepFreeLeast = 1 << 30 // bytes kept free for the store; a tenth of the disk if that is more
	// smallCache is what the cache may take out of that tenth, so that settings and upgrades still reach the machines.
	smallCache = 512 << 20
	// leastCache is what the cache may take on any disk, as long as that leaves as much room to the store.
	leastCache = 16 << 20
)

// blobDisk is the disk that holds the blob store.
type blobDisk struct {
	dir      string
	keepFree int64 // 0: the default
}

// WriteBehind is called by the blob store while an upload grows.
func (blobDisk) WriteBehind(upload *os.File, from, to int64) { fileop.WriteBehind(upload, from, to) }

// Spare implements blob.Disk.
func (d blobDisk) Spare() int64 { return d.SpareFor(smallCache) }

// SpareFor returns how many more bytes a cache of used bytes may write.
func (d blobDisk) SpareFor(used int64) int64 {
	free, total, ok := diskfree.Of(d.dir)
	if !ok {
		return math.MaxInt64 / 2
	}
	return d.computeSpare(free, total, used)
}

func (d blobDisk) computeSpare(free, total, used int64) int64 {
	if d.keepFree != 0 {
		return free - d.keepFree
	}
	usual := min(free-keepFreeLeast, max(free-total/10, smallCache-used))
	least := min(leastCache, (free+used-store.FullBelow)/2)
	return max(usual, least-used)
}

// DropCacheIfFull removes all cached files that no job or node needs, if their disk is full.
func (sv *Service) DropCacheIfFull(ctx context.Context) {
	free, _, ok := diskfree.Of(filepath.Join(sv.Dir.Path(), dirBlobs))
	if !ok || free >= store.FullBelow {
		return
	}
	// Jobs have no pins while they are held, and give them up when the overlord stops.
	if !sv.Storage.IsSound() || ctx.Err() != nil {
		return
	}
	if files := sv.Blobs.DropUnused(time.Now()); files > 0 {
		sv.Log.Warn("cached files removed, because the disk is full", "files", files)
	}
}
