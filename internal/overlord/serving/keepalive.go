package serving

import (
	"context"
	"sync"
	"time"

	"dominion/internal/await"
)

// Heartbeat intervals of a quiet stream. A client gives up on an overlord that is silent for 45 s.
const (
	ProgressEvery  = time.Second
	KeepaliveEvery = 5 * time.Second
)

// WithKeepalive runs do and calls tell at each interval, even while do is blocked. Calls to tell never
// overlap. If tell fails, do's context is cancelled and tell's error is returned.
func WithKeepalive(ctx context.Context, every time.Duration, tell func() error, do func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var (
		wg   sync.WaitGroup
		gone error // written before wg is done
	)
	wg.Go(func() {
		for range await.Ticks(ctx, every) {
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
