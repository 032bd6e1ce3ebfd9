package core_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/await"
)

func TestTasksWakeTheProcessTogether(t *testing.T) {
	for _, tasks := range []int{3, 30} {
		synctest.Test(t, func(t *testing.T) {
			var activity core.Activity
			started := time.Now()
			var mu sync.Mutex
			wakings := make(map[time.Duration]bool)
			var running sync.WaitGroup
			for i := range tasks {
				running.Go(func() {
					for range 60 {
						<-activity.After(time.Second)
						mu.Lock()
						wakings[time.Since(started)] = true
						mu.Unlock()
						time.Sleep(time.Duration(i) * time.Millisecond) // This is the task's work.
					}
				})
			}
			running.Wait()
			if took := time.Since(started).Truncate(time.Second); len(wakings) != 60 || took != time.Minute {
				t.Errorf("%d tasks wake the process %d times in %s; want 60 in a minute", tasks, len(wakings), took)
			}
		})
	}
}

func TestTasksSleepUntilSomethingHappens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var activity core.Activity
		var isBusy atomic.Bool
		var runs atomic.Int32
		go activity.Watch(t.Context(), isBusy.Load)
		go func() {
			for activity.Sleep(t.Context(), time.Second) {
				runs.Add(1)
			}
		}()
		expectRuns := func(when string, within time.Duration, least, most int32) {
			t.Helper()
			runs.Store(0)
			time.Sleep(within)
			synctest.Wait()
			if n := runs.Load(); n < least || n > most {
				t.Errorf("%s, the task runs %d times in %s; want %d to %d", when, n, within, least, most)
			}
		}

		expectRuns("while idle", 10*time.Minute+5*time.Second, 30, 32)
		activity.Wake()
		expectRuns("after a request", time.Second, 1, 1)
		expectRuns("soon after it", 15*time.Second, 2, 7)
		isBusy.Store(true)
		time.Sleep(core.IdlePause)
		expectRuns("while a part is busy", time.Minute, 60, 60)
	})
}

func TestOnlyAChangeOutdatesTheVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var activity core.Activity
		activity.NoteChange()
		time.Sleep(time.Minute)
		first, changed := activity.Version()
		activity.Wake()
		if again, _ := activity.Version(); first == 0 || again != first || await.Closed(changed) {
			t.Errorf("a request changes the version from %d to %d", first, again)
		}

		activity.NoteChange()
		during, _ := activity.Version()
		time.Sleep(time.Minute)
		if next, _ := activity.Version(); during != 0 || next == 0 || next == first || !await.Closed(changed) {
			t.Errorf("a change leads from version %d over %d to %d", first, during, next)
		}
	})
}
