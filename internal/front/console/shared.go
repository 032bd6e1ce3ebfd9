package console

import (
	"context"
	"sync"
	"time"

	"dominion/call"
)

const (
	maxShared = 16              // maxShared limits the jobs that pages follow at one time, and likewise their graphs.
	openAfter = 3 * time.Second // A page that is open looks for longer than openAfter, and more often.
)

// shared keeps work running while pages look at it, once for all tabs.
type shared[T worker] struct {
	linger time.Duration // The work ends when no page has looked for this long.

	mu      sync.Mutex
	running map[string]*running[T]
}

// A worker gathers what pages show. If it fails, the next look starts another.
type worker interface {
	work(ctx context.Context) error
}

type running[T worker] struct {
	worker        T
	idle          *time.Timer
	began, looked time.Time
}

// isOpen reports whether a page still looks at the work, as opposed to one that the operator has passed through.
func (r *running[T]) isOpen() bool {
	return r.looked.Sub(r.began) > openAfter && time.Since(r.looked) < openAfter
}

// look returns the worker of a key. If there is none, it starts fresh.
func (s *shared[T]) look(c *Console, key string, fresh T) (T, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.running[key]; r != nil {
		if r.idle.Reset(s.linger) {
			r.looked = time.Now()
			return r.worker, nil
		}
		delete(s.running, key) // Its time has just run out.
	}
	if len(s.running) == maxShared && !s.stopOldest() {
		return fresh, call.Errorf(call.Busy, "%d pages of this kind are already open; try again in a moment", maxShared)
	}
	if s.running == nil {
		s.running = make(map[string]*running[T])
	}
	unseen := make(chan struct{})
	r := &running[T]{worker: fresh, began: time.Now(), looked: time.Now()}
	r.idle = time.AfterFunc(s.linger, sync.OnceFunc(func() { close(unseen) }))
	s.running[key] = r
	c.spawn(func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			if fresh.work(ctx) != nil {
				cancel()
			}
		})
		select {
		case <-unseen:
		case <-ctx.Done():
		}
		s.forget(key, r)
		cancel()
		wg.Wait()
	})
	return fresh, nil
}

// stopOldest ends the work that has been unseen for longest, unless all is for open pages. The caller holds mu.
func (s *shared[T]) stopOldest() (hasStopped bool) {
	var oldest *running[T]
	var oldestKey string
	for key, r := range s.running {
		if !r.isOpen() && (oldest == nil || r.looked.Before(oldest.looked)) {
			oldest, oldestKey = r, key
		}
	}
	if oldest == nil {
		return false
	}

	oldest.idle.Reset(0)
	delete(s.running, oldestKey)
	return true
}

func (s *shared[T]) forget(key string, r *running[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.idle.Stop(); s.running[key] == r {
		delete(s.running, key)
	}
}
