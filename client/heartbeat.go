package client

import (
	"context"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/sys/await"
)

// startHeartbeat tells the overlord at each interval that the reader of a job's live output is alive, so that it
// waits for a slow one. It ends with ctx, with the stream on the overlord's side, or with the returned
// function.
func (c *Conn) startHeartbeat(ctx context.Context, id call.JobID, every time.Duration, alive func() bool) func() {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for await.Sleep(ctx, every) == nil {
			if !alive() {
				continue
			}
			// On a slow line the answer waits behind the output. The next heartbeat must not wait for it.
			one, end := context.WithTimeout(ctx, every)
			_, err := c.watchers.Heartbeat(one, &apipb.HeartbeatRequest{Job: id.String()})
			end()
			if call.CodeOf(err) == call.NotFound {
				return
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// newPulse returns the function that decides, at each interval, whether the job's reader counts as alive.
func (j *Job) newPulse() func() bool {
	var before uint64
	return func() bool {
		now := j.turns.Load()
		stuck := now == before && now%2 == 1
		before = now
		return !stuck || !j.onScreen
	}
}

// endHeartbeat stops the heartbeat, if there is one.
func (j *Job) endHeartbeat() {
	if j.stopHeartbeat != nil {
		j.stopHeartbeat()
		j.stopHeartbeat = nil
	}
}
