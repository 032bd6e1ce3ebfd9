package console

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

// countedWork counts itself while it runs.
type countedWork struct{ running *atomic.Int32 }

func (w countedWork) work(ctx context.Context) error {
	w.running.Add(1)
	defer w.running.Add(-1)
	<-ctx.Done()
	return nil
}

func TestOnlyOpenPagesUseUpSharedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		defer wg.Wait()
		c := &Console{spawn: func(work func(context.Context)) { wg.Go(func() { work(t.Context()) }) }}
		s, w := &shared[countedWork]{linger: time.Minute}, countedWork{new(atomic.Int32)}
		for i := range 200 {
			if _, err := s.look(c, fmt.Sprint("left", i), w); err != nil {
				t.Fatalf("view %d: %v", i+1, err)
			}
			time.Sleep(100 * time.Millisecond)
			if n := w.running.Load(); n > maxShared {
				t.Fatalf("after view %d, %d workers run", i+1, n)
			}
		}

		for range 5 {
			time.Sleep(time.Second)
			for i := range maxShared {
				s.look(c, fmt.Sprint("open", i), w)
			}
		}
		if _, err := s.look(c, "another", w); call.CodeOf(err) != call.Busy {
			t.Errorf("with %d open pages, another gives %v", maxShared, err)
		}
	})
}
