package console

import (
	"context"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestInventoryIsAskedForRarelyWhileTheFleetIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{pulsed: make(chan struct{})}
		close(f.pulsed)
		f.pulse.Store(&pulse{activeAt: time.Now()})
		c := new(Console)
		c.fleets.linger = 24 * time.Hour
		c.fleets.running = map[string]*running[*fleet]{"": {worker: f, idle: time.AfterFunc(time.Hour, func() {})}}

		var asked atomic.Int32
		show := func(context.Context, *request) (view, error) {
			asked.Add(1)
			return view{every: slowPages, rests: true}, nil
		}
		views := make(chan view, 2000) // It has room for an update at each turn.
		go c.rebuildView(t.Context(), httptest.NewRequest("GET", "/inventory", nil), show, views)

		time.Sleep(time.Hour)
		if n := asked.Swap(0); n < 60 || n > 70 {
			t.Errorf("in a quiet hour the page asks %d times; want about once a minute", n)
		}
		f.pulse.Store(&pulse{activeAt: time.Now()})
		time.Sleep(slowPages + pulseEvery)
		if asked.Load() == 0 {
			t.Error("the page does not ask after activity")
		}
	})
}
