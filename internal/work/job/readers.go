package job

import (
	"maps"
	"time"
)

const (
	// maxUnread limits the bytes of output that all jobs of a process hold for their readers.
	maxUnread = 256 << 20
	// readerDelay is how long an output waits for a reader. The one who gave the order may not have begun to read.
	readerDelay = 10 * time.Second
)

// unreadOutputs holds whole outputs until the readers of the job have passed them, because the store may lack them.
// Run.mu guards it.
type unreadOutputs struct {
	groups  map[int]Group
	readers map[*Reader]bool
}

// Reader is a caller who waits for the results of a run. It gets whole outputs even if the store has no room for them.
type Reader struct {
	run  *Run
	next int // next is the number of the first group that it has not passed. Run.mu guards it.
}

// OpenReader returns a reader of the groups from number from on. The caller closes it.
func (r *Run) OpenReader(from int) *Reader {
	r.mu.Lock()
	defer r.mu.Unlock()
	reader := &Reader{run: r, next: from}
	if r.unread.readers == nil {
		r.unread.readers = make(map[*Reader]bool)
	}
	r.unread.readers[reader] = true
	return reader
}

// Complete returns the reader's next group with its whole output, if the run still has that.
func (rd *Reader) Complete(g Group) Group {
	r := rd.run
	r.mu.Lock()
	defer r.mu.Unlock()
	rd.next = g.Number + 1
	whole, isHeld := r.unread.groups[g.Number]
	if !isHeld {
		return g
	}

	g.Output = whole.Output
	g.Cut = whole.Cut
	if r.releaseIfReadLocked(g.Number, whole) {
		delete(r.unread.groups, g.Number)
	}
	return g
}

// Close frees the outputs that only this reader has not passed.
func (rd *Reader) Close() {
	r := rd.run
	r.mu.Lock()
	delete(r.unread.readers, rd)
	r.mu.Unlock()
	r.dropReadOutputs()
}

// holdForReadersLocked holds a group's output, unless all jobs together would then hold more than limit bytes.
func (r *Run) holdForReadersLocked(g Group, limit int64) {
	_, isHeld := r.unread.groups[g.Number]
	hasReaders := len(r.unread.readers) > 0
	if isHeld || len(g.Output) == 0 || hasReaders && !r.isUnreadLocked(g.Number) {
		return
	}
	if size := int64(len(g.Output)); r.shared.Budget.unread.Add(size) > limit {
		r.shared.Budget.unread.Add(-size)
		return
	}

	if r.unread.groups == nil {
		r.unread.groups = make(map[int]Group)
	}
	r.unread.groups[g.Number] = Group{Output: g.Output, Cut: g.Cut}
	if !hasReaders {
		time.AfterFunc(readerDelay, r.dropReadOutputs)
	}
}

func (r *Run) dropReadOutputs() {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.unread.groups, r.releaseIfReadLocked)
}

// releaseIfReadLocked gives the bytes of a held output back to the budget if no reader needs it, and reports that.
func (r *Run) releaseIfReadLocked(number int, held Group) bool {
	if r.isUnreadLocked(number) {
		return false
	}
	r.shared.Budget.unread.Add(-int64(len(held.Output)))
	return true
}

func (r *Run) isUnreadLocked(number int) bool {
	for reader := range r.unread.readers {
		if reader.next <= number {
			return true
		}
	}
	return false
}
