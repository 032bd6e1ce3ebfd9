package core_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/core"
)

func TestTasksWakeTheProcessTogether(t *testing.T) {
	for _, tasks := range []int{3, 30} {
		synctest.Test(t, func(t *testing.T) {
			co := &core.Core{Started: time.Now()}
			var mu sync.Mutex
			wakings := make(map[time.Duration]bool)
			var running sync.WaitGroup
			for i := range tasks {
				running.Go(func() {
					for range 60 {
						time.Sleep(co.AlignPause(time.Second))
						mu.Lock()
						wakings[time.Since(co.Started)] = true
						mu.Unlock()
						time.Sleep(time.Duration(i) * time.Millisecond) // This is the task's work.
					}
				})
			}
			running.Wait()
			if took := time.Since(co.Started).Truncate(time.Second); len(wakings) != 60 || took != time.Minute {
				t.Errorf("%d tasks wake the process %d times in %s; want 60 in a minute", tasks, len(wakings), took)
			}
		})
	}
}
