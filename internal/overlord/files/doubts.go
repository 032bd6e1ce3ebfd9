package files

import (
	"context"
	"sync"

	"dominion/blob"
)

// A cached file can be damaged on the disk. Only the machines notice that, because hashing each file for each order
// would slow all copies. So a file is in doubt from the moment that it is sent until its job has succeeded on all
// machines. The next order that needs a file in doubt has it verified, and a damaged one is uploaded or fetched again.

// maxDoubts limits the memory for files that were never asked for again.
const maxDoubts = 2 * blob.MaxEntries

// doubts is a set of cached files.
type doubts struct {
	mu    sync.Mutex
	files map[blob.Digest]struct{}
}

func (x *doubts) add(d blob.Digest) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.files == nil || len(x.files) >= maxDoubts { // A forgotten file fails one more copy.
		x.files = make(map[blob.Digest]struct{})
	}
	x.files[d] = struct{}{}
}

func (x *doubts) remove(d blob.Digest) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.files, d)
}

func (x *doubts) has(d blob.Digest) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.files[d]
	return ok
}

// resolveDoubt removes a file from the cache if it is in doubt and damaged.
func (sv *Service) resolveDoubt(ctx context.Context, d blob.Digest) {
	if sv.doubts.has(d) && sv.Blobs.DropIfDamaged(ctx, d) == nil {
		sv.doubts.remove(d)
	}
}

// sentFile is a cached file that an order has needed.
type sentFile struct {
	order  string
	digest blob.Digest
}

// prepareToSend resolves an earlier doubt about a file, and puts it in doubt for this order. It does so once for each
// order; the other machines wait for the first.
func (c *Copy) prepareToSend(ctx context.Context, d blob.Digest, order string) {
	once, _ := c.sent.LoadOrStore(sentFile{order, d}, new(sync.Once))
	once.(*sync.Once).Do(func() {
		c.b.resolveDoubt(ctx, d)
		c.b.doubts.add(d)
	})
}

// Confirm notes that an order has succeeded on all of its machines, which have verified the files that they got.
func (all Copies) Confirm(order string) {
	for _, c := range all {
		for key := range c.sent.Range {
			if f := key.(sentFile); f.order == order {
				c.b.doubts.remove(f.digest)
			}
		}
	}
}
