package site

import (
	"context"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

const (
	settle   = 200 * time.Millisecond // debounce after a change
	lookOver = time.Minute            // poll interval without inotify
)

// Run keeps the Set up to date until ctx ends. It rereads the directory after each change. A value on
// reload also retries the disabled modules.
func (s *Set) Run(ctx context.Context, reload <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	events := make(chan struct{}, 1)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { s.watch(watching, events) })
	for {
		again := false
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.onChange(ctx)
			continue
		case <-reload:
			again = true
		case <-events:
			if await.Sleep(ctx, settle) != nil {
				return
			}
		}
		if s.Load(ctx, again) {
			s.onChange(ctx)
		}
	}
}

// poke asks Run to announce a change that another goroutine has found.
func (s *Set) poke() { await.Notify(s.wake) }

// watch signals changes of the directory until ctx ends. If inotify fails, it signals every lookOver.
func (s *Set) watch(ctx context.Context, events chan<- struct{}) {
	for ctx.Err() == nil {
		err := s.listen(ctx, events)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.log.Debug("polling the module directory for changes", "dir", s.dir, "every", lookOver.String(), "error",
				err)
			if await.Sleep(ctx, lookOver) != nil {
				return
			}
		}
		await.Notify(events)
	}
}
