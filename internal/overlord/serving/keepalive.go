package serving

import (
	"context"
	"sync"
	"time"
)

// Between signs of life of a stream that has nothing else to say. A client
// takes an overlord that says nothing for 45 s for dead.
const (
	ProgressEvery  = time.Second
	KeepaliveEvery = 5 * time.Second
)

// WithKeepalive does something that may take long, and calls tell, one call at a
// time, whenever the time between two is over, however slow a step of it is.
// When tell fails, do is told to end and the error is tell's.
func WithKeepalive(ctx context.Context, every time.Duration, tell func() error, do func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var (
		wg   sync.WaitGroup
		gone error // written before wg is done
	)
	wg.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if gone = tell(); gone != nil {
				stop()
				return
			}
		}
	})
	err := do(ctx)
	stop()
	wg.Wait()
	if gone != nil {
		return gone
	}
	return err
}
