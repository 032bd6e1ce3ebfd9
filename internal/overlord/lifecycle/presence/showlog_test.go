package presence

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/singleflight"
)

// The log is recovered while a machine is shown the old one. The machine is shown the new one too.
func TestRecoveryIsShownAfterTheOldLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			runs    singleflight.Group
			epoch   atomic.Uint64
			shown   []uint64
			callers sync.WaitGroup
		)
		answer := make(chan struct{})
		tell := func() bool {
			shown = append(shown, epoch.Load())
			<-answer
			return true
		}
		for _, now := range []uint64{0, 0, 1} {
			epoch.Store(now)
			callers.Go(func() { shareInRevision(&runs, "m01", epoch.Load, tell) })
			synctest.Wait()
		}
		close(answer)
		callers.Wait()
		if want := []uint64{0, 1}; !slices.Equal(shown, want) {
			t.Errorf("the machine was shown the epochs %v; want %v", shown, want)
		}
	})
}
