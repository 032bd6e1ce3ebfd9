package uplink

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

// Certificates are renewed when they are due, tried again ten minutes after a
// failure, and left alone otherwise.
func TestWhenDue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		began := time.Now()
		at, due := []time.Duration{}, began.Add(100*time.Minute)
		over := make(chan struct{})
		go func() {
			defer close(over)
			whenDue(ctx, func() time.Time { return due }, func() error {
				at = append(at, time.Since(began))
				switch len(at) {
				case 1, 2:
					return errors.New("no session with the parent")
				case 3:
					due = time.Now().Add(30 * time.Second)
				case 4:
					due = time.Now().Add(240 * time.Hour)
				default:
					due = time.Now().Add(24 * 365 * time.Hour)
				}
				return nil
			})
		}()
		time.Sleep(11 * 24 * time.Hour)
		stop()
		<-over
		m := time.Minute
		if want := []time.Duration{100 * m, 110 * m, 120 * m, 120*m + 30*time.Second, 120*m + 30*time.Second + 240*time.Hour}; !slices.Equal(at, want) {
			t.Errorf("renewed at %v; want %v", at, want)
		}
	})
}

func TestRenewalAfterAPassingFailureIsRepeatedSoon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), 30*time.Minute)
		defer stop()
		began, at := time.Now(), []float64{}
		codes := []call.Code{call.Busy, call.Unavailable, call.Timeout, call.NoSession, call.SessionLost}
		whenDue(ctx, func() time.Time { return began }, func() error {
			at = append(at, time.Since(began).Seconds())
			return call.Errorf(codes[len(at)%len(codes)], "not now")
		})
		for i, limit := range []float64{15, 30, 60, 120, 240, 480, 600} {
			if pause := at[i+1] - at[i]; at[0] != 0 || pause < limit/2 || pause > limit {
				t.Errorf("attempts after %v seconds; want pause %d to last %v to %v", at, i+1, limit/2, limit)
			}
		}
	})
}

// It is looked at often, so that a clock that was set is noticed; and
// what is due at the start is renewed at once.
func TestWhenDueClockSet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		var due atomic.Pointer[time.Time]
		due.Store(new(time.Now()))
		var looks, renewed atomic.Int64
		over := make(chan struct{})
		go func() {
			defer close(over)
			whenDue(ctx, func() time.Time { looks.Add(1); return *due.Load() }, func() error {
				renewed.Add(1)
				due.Store(new(time.Now().Add(24 * 365 * time.Hour)))
				return nil
			})
		}()
		synctest.Wait()
		if n := renewed.Load(); n != 1 {
			t.Errorf("renewed %d times at the start; want once", n)
		}
		time.Sleep(10*time.Hour + time.Minute)
		synctest.Wait()
		if n := looks.Load(); n < 20 {
			t.Errorf("the clock was looked at %d times in 10 hours", n)
		}
		due.Store(new(time.Now().Add(-time.Hour)))
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		<-over
		if n := renewed.Load(); n != 2 {
			t.Errorf("renewed %d times; want once more, within a minute", n)
		}
	})
}

// Without a session the parent is asked after three minutes, and then every ten.
func TestWhenMissed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		began := time.Now()
		m := time.Minute
		var at []time.Duration
		over := make(chan struct{})
		go func() {
			defer close(over)
			whenMissed(ctx, func() bool {
				d := time.Since(began)
				return d < 60*m || d > 85*m && d < 200*m || d == 202*m // a session that is lost once in a while is not missed
			}, func() { at = append(at, time.Since(began)) })
		}()
		time.Sleep(210 * m)
		stop()
		<-over
		if want := []time.Duration{62 * m, 72 * m, 82 * m, 205 * m}; !slices.Equal(at, want) {
			t.Errorf("asked at %v; want %v", at, want)
		}
	})
}
