package job_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

func TestOutputWaitsForRoom(t *testing.T) {
	const size = 128 << 10
	for _, c := range []struct {
		name          string
		full          bool
		lasts, closes time.Duration
		kept          bool
	}{
		{"full for a moment", true, 6 * time.Second, 8 * time.Second, true},
		{"full for long", true, time.Hour, 62 * time.Second, false},
		{"nearly full", false, time.Hour, time.Second, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var spare atomic.Int64
				defer time.AfterFunc(c.lasts, func() { spare.Store(1 << 30) }).Stop()
				budget := &job.Shared{Budget: job.Budget{Spare: spare.Load, Full: func() bool { return c.full && spare.Load() == 0 }}}
				p, err := job.NewPlan(request(t, time.Hour, nil, "large", "small"))
				if err != nil {
					t.Fatal(err)
				}
				r, s := job.NewRun(p, budget, slog.New(slog.DiscardHandler)), new(shelf)
				go func() { _ = r.Do(t.Context(), patient{}, s) }()
				synctest.Wait()
				r.Deliver(call.Result{Machine: "large", Output: make([]byte, size)})
				r.Deliver(call.Result{Machine: "small", Output: []byte("1")})
				time.Sleep(c.closes)
				snap := r.Watch(0)
				if !snap.Closed || len(snap.Groups) != 2 {
					t.Fatalf("after %s the job has %d results, closed: %t", c.closes, len(snap.Groups), snap.Closed)
				}
				large, small := snap.Groups[0], snap.Groups[1]
				if len(large.Output)+int(large.Cut) != size || (large.Cut == 0) != c.kept || small.Cut != 0 {
					t.Errorf("%d bytes kept, %d and %d cut", len(large.Output), large.Cut, small.Cut)
				}
				if told := strings.Contains(snap.Reason, "131072 bytes of output were not saved"); told == c.kept {
					t.Errorf("the reason is %q", snap.Reason)
				}
			})
		})
	}
}

func TestOutputIsKeptIfRoomComesDuringTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var spare atomic.Int64
		clearDisk := func() bool {
			spare.Store(1 << 30)
			return false
		}
		p, err := job.NewPlan(request(t, time.Hour, nil, "large"))
		if err != nil {
			t.Fatal(err)
		}
		r := job.NewRun(p, &job.Shared{Budget: job.Budget{Spare: spare.Load, Full: clearDisk}}, slog.New(slog.DiscardHandler))
		go func() { _ = r.Do(t.Context(), patient{}, new(shelf)) }()
		synctest.Wait()

		r.Deliver(call.Result{Machine: "large", Output: make([]byte, 128<<10)})
		time.Sleep(time.Second)
		if snap := r.Watch(0); len(snap.Groups) != 1 || snap.Groups[0].Cut != 0 {
			t.Errorf("the job has %d results and the reason %q; want the whole output", len(snap.Groups), snap.Reason)
		}
	})
}

func TestReaderGetsOutputsThatAreNotStoredWithinALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := &job.Shared{Budget: job.Budget{Spare: func() int64 { return 0 }}}
		output := make([]byte, 100<<20)
		runJob := func() (*job.Reader, job.Group) {
			p, err := job.NewPlan(request(t, time.Hour, nil, "large"))
			if err != nil {
				t.Fatal(err)
			}
			r := job.NewRun(p, shared, slog.New(slog.DiscardHandler))
			reader := r.OpenReader(0)
			go func() { _ = r.Do(t.Context(), patient{}, new(shelf)) }()
			synctest.Wait()
			r.Deliver(call.Result{Machine: "large", Output: output})
			time.Sleep(time.Minute)
			return reader, r.Watch(0).Groups[0]
		}

		slow, stored := runJob()
		gone, _ := runJob()
		if beyond, g := runJob(); beyond.Complete(g).Cut == 0 {
			t.Error("300 MiB are held for readers")
		}
		gone.Close()
		if next, g := runJob(); next.Complete(g).Cut != 0 {
			t.Error("the output for a reader that has left is still held")
		}
		if whole := slow.Complete(stored); stored.Cut == 0 || whole.Cut != 0 || len(whole.Output) != len(output) {
			t.Errorf("the store lacks %d bytes and the reader %d; want only the store to lack any", stored.Cut, whole.Cut)
		}
	})
}
