package serving

import (
	"context"
	"net/http"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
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

// HTTP2 returns the API's limits and heartbeats. The overlord pings a client that has been silent for 15 s,
// and closes its connection after 45 s. TCP alone needs a quarter of an hour to give up on a closed laptop.
func HTTP2() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams:          MaxStreams,
		MaxReceiveBufferPerConnection: StrangerWindow,
		MaxReceiveBufferPerStream:     StrangerWindow,
		SendPingTimeout:               session.PingEvery,
		PingTimeout:                   session.DeadAfter - session.PingEvery,
	}
}
