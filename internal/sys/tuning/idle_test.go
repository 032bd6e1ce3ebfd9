package tuning

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

func TestMemoryIsReturnedOnceAfterEachBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		megabytes := []uint64{6, 0, 100, 100, 1, 0, 0, 6, 0, 100, 0, 0, 3, 3, 3, 0}
		ctx, stop := context.WithCancel(t.Context())
		var step int
		var sum uint64
		var freed []int
		watchAllocations(ctx, func() uint64 {
			sum += megabytes[step] << 20
			if step++; step == len(megabytes) {
				stop()
			}
			return sum
		}, func() { freed = append(freed, step-1) })
		if want := []int{4, 10, 14}; !slices.Equal(freed, want) {
			t.Errorf("memory was returned at the steps %v; want %v", freed, want)
		}
	})
}
