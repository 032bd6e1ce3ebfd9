package console

import (
	"context"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest"
)

// A tree has no version, because its sites change without telling the top.
func TestInventoryOfATreeIsAskedForRarelyWhileItIsQuiet(t *testing.T) {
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

type countedInventory struct {
	apipbconnect.InventoryServiceClient
	asked atomic.Int32
}

func (c *countedInventory) Inventory(ctx context.Context, r *apipb.InventoryRequest) (*apipb.InventoryResponse, error) {
	c.asked.Add(1)
	return c.InventoryServiceClient.Inventory(ctx, r)
}

type countedFleet struct {
	apipbconnect.FleetServiceClient
	statuses atomic.Int32
}

func (c *countedFleet) Status(ctx context.Context, r *apipb.StatusRequest) (*apipb.StatusResponse, error) {
	c.statuses.Add(1)
	return c.FleetServiceClient.Status(ctx, r)
}

func TestOpenPagesAskNothingCostlyUntilTheFleetChanges(t *testing.T) {
	fleettest.Simulate(t, func(t *testing.T, b *fleettest.Bubble) {
		f := b.Start(fleettest.Config())
		agent := f.Enrol("m01", minion.Config{})
		f.Await(1)
		inventories := &countedInventory{InventoryServiceClient: f.Conn.Inventory}
		fleets := &countedFleet{FleetServiceClient: f.Conn.Fleet}
		f.Conn.Inventory = inventories
		f.Conn.Fleet = fleets

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		c := &Console{conn: f.Conn, spawn: func(work func(context.Context)) { running.Go(func() { work(ctx) }) }}
		c.fleets.linger = 24 * time.Hour
		views := make(chan view, 2000) // It has room for an update at each turn.
		running.Go(func() { c.rebuildView(ctx, httptest.NewRequest("GET", "/inventory", nil), c.showInventory, views) })

		expectRest := func(minutes int32) {
			inventories.asked.Store(0)
			fleets.statuses.Store(0)
			b.Pass(time.Duration(minutes) * time.Minute)
			if n, statuses := inventories.asked.Load(), fleets.statuses.Load(); n > 0 || statuses > 2*minutes {
				t.Errorf("%d quiet minutes take %d inventories and %d statuses; want none, and two a minute",
					minutes, n, statuses)
			}
		}
		b.Pass(2 * time.Minute)
		expectRest(7) // On a simulated clock, the next facts have another time of the boot.
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		b.Pass(6 * time.Minute)
		expectRest(40)

		f.Enrol("m02", minion.Config{})
		f.Await(1)
		b.Pass(slowPages + pulseEvery)
		if inventories.asked.Load() == 0 {
			t.Error("the page does not ask after a machine has joined")
		}
	})
}
