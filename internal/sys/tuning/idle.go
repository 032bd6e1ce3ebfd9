package tuning

import (
	"context"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"dominion/internal/sys/await"
)

const (
	quietTime  = 5 * time.Second
	lookEvery  = 20 * time.Second // The process looks so rarely until there is something to return.
	quietBytes = 4 << 20          // A process that allocates less in quietTime is idle.
	burstBytes = 8 << 20          // The garbage of less work than this is not worth a collection.
)

// ReturnIdleMemory gives memory back to the system when a burst of work is over, until ctx ends. Go alone would keep
// twice the live heap, and the deep stacks of thousands of sessions.
func ReturnIdleMemory(ctx context.Context) {
	watchAllocations(ctx, countAllocated, func() {
		runtime.GC() // Pools are emptied, and stacks are halved, in steps of one collection.
		debug.FreeOSMemory()
	})
}

func watchAllocations(ctx context.Context, allocated func() uint64, free func()) {
	var before, atFree uint64
	for pause := quietTime; await.Sleep(ctx, pause) == nil; {
		now := allocated()
		// The cost of a collection grows with the live heap, so the work between two must grow too.
		hasGarbage := now-atFree > max(burstBytes, live()/2)
		pause = lookEvery
		switch {
		case hasGarbage && now-before < quietBytes:
			free()
			atFree = now
		case hasGarbage:
			pause = quietTime
		}
		before = now
	}
}

func countAllocated() uint64 {
	s := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	runtimemetrics.Read(s)
	return s[0].Value.Uint64()
}
