package jobs

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
)

// slowSender takes so long for each event.
type slowSender time.Duration

func (s slowSender) Send(*apipb.CallEvent) error {
	time.Sleep(time.Duration(s))
	return nil
}

func TestOnlyASilentWatcherIsDropped(t *testing.T) {
	for _, test := range []struct {
		name       string
		send       time.Duration
		heartbeats int
		closed     bool
		want       time.Duration // until it is dropped; zero: never
	}{
		{"a slow line", 44 * time.Second, 0, false, 0},
		{"a pager", 4 * time.Minute, 100, false, 0},
		{"silence", time.Hour, 0, false, 45 * time.Second},
		{"a pager that is stopped", time.Hour, 6, false, 105 * time.Second},
		{"silence after the job's end", time.Hour, 0, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, dropped := time.Now(), time.Duration(0)
			w := &liveWatcher{out: slowSender(test.send), drop: func() bool {
				if !test.closed {
					dropped = time.Since(began)
				}
				return !test.closed
			}}
			for i := range test.heartbeats {
				defer time.AfterFunc(time.Duration(i+1)*watcherHeartbeat, func() { w.noteHeartbeat() }).Stop()
			}
			err := errors.Join(w.Send(nil), w.Send(nil))
			time.Sleep(time.Hour) // A watcher with nothing to read is not silent.
			if alive := w.noteHeartbeat(); dropped != test.want || alive != (dropped == 0) || alive != (err == nil) {
				t.Errorf("%s: dropped after %s, error %v; want %s", test.name, dropped, err, test.want)
			}
		})
	}
}
