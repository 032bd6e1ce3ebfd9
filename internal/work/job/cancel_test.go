package job_test

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"dominion/call"
)

func TestCancelNamesAMachineThatObeysAtOnce(t *testing.T) {
	names := make([]string, 20_000) // Cancel needs a while to reach the last one.
	for i := range names {
		names[i] = fmt.Sprintf("m%05d", i)
	}
	last := names[len(names)-1]
	r := newRun(t, request(t, 0, nil, names...))
	r.Progress(last, call.Finished-1)

	var machine sync.WaitGroup
	machine.Go(func() {
		for !r.Cancelled() {
			runtime.Gosched()
		}
		r.Deliver(call.Result{Machine: last, Code: call.Cancelled})
	})
	running, _ := r.Cancel()
	machine.Wait()

	if len(running) != 1 || running[0] != last {
		t.Errorf("Cancel names %q as running; want %s", running, last)
	}
}
