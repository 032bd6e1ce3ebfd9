package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

const (
	// maxJobsPerCore bounds the load if all waiting jobs wake at once.
	maxJobsPerCore = 5
	// idleInterval is how often the scheduler may add a job to those that the cores are entitled to.
	idleInterval = 250 * time.Millisecond
	// minIdleCores must have been unused in the last interval before it does.
	minIdleCores = 0.2
)

// schedule calls run for the jobs 0 to n-1, and returns when all calls have. One job for each core always runs.
// Many tests mostly wait, so more jobs begin while the machine has idle time. idleCores returns the number of
// cores that were idle since its last call.
func schedule(ctx context.Context, n, cores int, idleCores func() float64, run func(i int)) {
	done := make(chan struct{})
	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()

	running := 0
	for i := 0; i < n && ctx.Err() == nil; {
		if running >= cores {
			select {
			case <-done:
				running--
				continue
			case <-ticker.C:
			}
			if idleCores() < minIdleCores || running >= maxJobsPerCore*cores {
				continue
			}
		}

		go func(i int) {
			run(i)
			done <- struct{}{}
		}(i)
		running++
		i++
	}

	for range running {
		<-done
	}
}

// newIdleMeter returns a function for [schedule] that reads /proc/stat. Without that file no core is ever idle.
func newIdleMeter() func() float64 {
	lastIdle, lastTime := readIdleTime(), time.Now()
	return func() float64 {
		idle, now := readIdleTime(), time.Now()
		cores := float64(idle-lastIdle) / float64(now.Sub(lastTime))
		lastIdle, lastTime = idle, now
		return cores
	}
}

// readIdleTime does not count time that waits for a disk, because more jobs would only make that wait longer.
func readIdleTime() time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ is 100.

	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	var user, nice, system, idle int64
	if _, err := fmt.Sscanf(string(text), "cpu %d %d %d %d", &user, &nice, &system, &idle); err != nil {
		return 0
	}
	return time.Duration(idle) * tick
}
