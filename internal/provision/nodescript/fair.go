package nodescript

import (
	"context"
	"slices"
	"sync"
)

// fairSemaphore is a semaphore in which each key holds at most one slot. Waiting keys take turns, so a key that
// asks often delays the others by only one slot.
type fairSemaphore struct {
	mu      sync.Mutex
	free    int
	running map[string]bool
	waiting map[string][]chan struct{} // each is closed when it gets the slot; no list is empty
	turn    []string                   // waiting keys without a slot, the longest waiting first
}

func newFair(places int) *fairSemaphore {
	return &fairSemaphore{free: places, running: make(map[string]bool), waiting: make(map[string][]chan struct{})}
}

// acquire waits for a slot. If it returns nil, the caller must call release.
func (f *fairSemaphore) acquire(ctx context.Context, key string) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	mine := make(chan struct{})
	f.mu.Lock()
	if f.waiting[key] = append(f.waiting[key], mine); len(f.waiting[key]) == 1 && !f.running[key] {
		f.turn = append(f.turn, key)
	}
	f.give()
	f.mu.Unlock()
	select {
	case <-mine:
		return nil
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if isClosed(mine) {
		f.takeBack(key)
		return context.Cause(ctx)
	}
	f.waiting[key] = slices.DeleteFunc(f.waiting[key], func(c chan struct{}) bool { return c == mine })
	if len(f.waiting[key]) == 0 {
		delete(f.waiting, key)
		f.turn = slices.DeleteFunc(f.turn, func(k string) bool { return k == key })
	}
	return context.Cause(ctx)
}

func (f *fairSemaphore) release(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.takeBack(key)
}

// takeBack frees a key's slot. The caller holds mu.
func (f *fairSemaphore) takeBack(key string) {
	delete(f.running, key)
	f.free++
	if len(f.waiting[key]) > 0 {
		f.turn = append(f.turn, key)
	}
	f.give()
}

// give hands free slots to the next keys in turn. The caller holds mu.
func (f *fairSemaphore) give() {
	for f.free > 0 && len(f.turn) > 0 {
		key := f.turn[0]
		f.turn = f.turn[1:]
		close(f.waiting[key][0])
		if f.waiting[key] = f.waiting[key][1:]; len(f.waiting[key]) == 0 {
			delete(f.waiting, key)
		}
		f.running[key] = true
		f.free--
	}
}
