package ephemeral

import (
	"testing"
	"time"
)

// watch looks once a second at the machine e1, which is offline.
type watch struct {
	clocks
	now       time.Time
	left      time.Time
	isExcused bool
}

func newWatch() *watch {
	w := &watch{now: time.Unix(1_800_000_000, 0)}
	w.left = w.now
	return w
}

func (w *watch) look(after time.Duration, isListening bool) {
	w.now = w.now.Add(after)
	w.advance(w.now, isListening, []sighting{{name: "e1", left: w.left, isExcused: w.isExcused}})
}

func (w *watch) listen(d time.Duration) {
	for range d / time.Second {
		w.look(time.Second, true)
	}
}

// waitForClaim returns how long the overlord must listen until e1 can be retired.
func (w *watch) waitForClaim(timeout time.Duration) (waited time.Duration) {
	for ; !w.claim("e1", w.left, timeout) && waited < time.Hour; waited += time.Second {
		w.look(time.Second, true)
	}
	return waited
}

func TestOnlyListeningTimeCounts(t *testing.T) {
	const short, long = 10 * time.Second, 15 * time.Minute
	settle := func(w *watch) {
		w.listen(2 * returnTime)
		w.left = w.now
	}
	for name, tt := range map[string]struct {
		before        func(*watch)
		timeout, want time.Duration
	}{
		"it has just left":                   {settle, short, short + time.Second},
		"the overlord has just started":      {func(*watch) {}, short, returnTime + time.Second},
		"a long timeout after a start":       {func(*watch) {}, long, long + time.Second},
		"the overlord has paused":            {func(w *watch) { settle(w); w.look(time.Hour, true) }, short, returnTime},
		"a long timeout after a pause":       {func(w *watch) { w.listen(time.Minute); w.look(time.Hour, true) }, long, long - 59*time.Second},
		"the overlord has stalled":           {func(w *watch) { settle(w); w.listen(time.Second); w.look(20*time.Second, true) }, short, short - mostPerLook},
		"the overlord was on hold":           {func(w *watch) { settle(w); w.look(time.Second, false) }, short, returnTime},
		"it was back for a moment":           {func(w *watch) { w.listen(time.Hour); w.left = w.now }, short, short + time.Second},
		"it has never connected":             {func(w *watch) { settle(w); w.left = time.Time{} }, short, returnTime + time.Second},
		"its maintenance is over":            {func(w *watch) { w.isExcused = true; w.listen(time.Hour); w.isExcused = false }, short, short},
		"it is in maintenance":               {func(w *watch) { w.isExcused = true }, short, time.Hour},
		"its session began and did not last": {func(w *watch) { w.listen(time.Hour); w.noteArrival("e1", w.now) }, short, returnTime + time.Second},
	} {
		w := newWatch()
		tt.before(w)
		if got := w.waitForClaim(tt.timeout); got != tt.want {
			t.Errorf("%s: retired after %s; want %s", name, got, tt.want)
		}
	}
}

func TestSessionCannotSlipInWhileItsMachineIsRetired(t *testing.T) {
	w := newWatch()
	w.waitForClaim(time.Minute)
	if w.noteArrival("e1", w.now) {
		t.Error("a session is admitted without a look at the record")
	}

	w.release([]string{"e1"})
	if !w.noteArrival("e1", w.now) {
		t.Error("the claim outlasts its release")
	}
}
