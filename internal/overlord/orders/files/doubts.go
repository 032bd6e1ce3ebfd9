package files

import (
	"context"
	"sync"

	"dominion/blob"
)

// A cached file can be damaged on the disk. Only the machines notice that, because hashing each file for each order
// would slow all copies. So a file is in doubt from the moment that it is sent until its job has succeeded on all
// machines, and so is every file of an earlier process. The next order that needs a file in doubt has it verified, and
// a damaged one is uploaded or fetched again.

// maxCleared limits the memory for files that were never asked for again.
const maxCleared = 2 * blob.MaxEntries

// doubts is the set of all files but those that were cleared.
type doubts struct {
	mu      sync.Mutex
	cleared map[sectionFile]struct{}
}

func (x *doubts) add(d sectionFile) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.cleared, d)
}

func (x *doubts) remove(d sectionFile) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cleared == nil || len(x.cleared) >= maxCleared { // A forgotten file is read once more.
		x.cleared = make(map[sectionFile]struct{})
	}
	x.cleared[d] = struct{}{}
}

func (x *doubts) has(d sectionFile) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.cleared[d]
	return !ok
}

// resolveDoubt removes a file from the cache if it is gone or has another size, or if it is in doubt and damaged. It
// clears a file that is missing, because the store verifies whatever arrives.
func (sv section) resolveDoubt(ctx context.Context, d blob.Digest) {
	sv.Blobs.DropIfResized(d)
	if sv.doubts.has(sv.identify(d)) && sv.Blobs.DropIfDamaged(ctx, d) == nil {
		sv.doubts.remove(sv.identify(d))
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
		c.b.doubts.add(c.b.identify(d))
	})
}

// Confirm notes that an order has succeeded on all of its machines, which have verified the files that they got.
func (all Copies) Confirm(order string) {
	for _, c := range all {
		for key := range c.sent.Range {
			if f := key.(sentFile); f.order == order {
				c.b.doubts.remove(c.b.identify(f.digest))
			}
		}
	}
}
