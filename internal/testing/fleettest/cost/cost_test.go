//go:build !race

package cost

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/testing/fleettest"
)

func TestMain(m *testing.M) {
	fleettest.Play()
	os.Exit(m.Run())
}

// allocated is what some work takes from the heap.
type allocated struct{ objects, bytes int }

// countAllocations returns the least of several rounds, because work in the background can only add to a round.
func countAllocations(work func()) allocated {
	var objects, bytes []int
	for range 7 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		work()
		runtime.ReadMemStats(&after)
		objects = append(objects, int(after.Mallocs-before.Mallocs))
		bytes = append(bytes, int(after.TotalAlloc-before.TotalAlloc))
	}
	return allocated{slices.Min(objects), slices.Min(bytes)}
}

func countLiveBytes() int {
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func wantAtMost(t *testing.T, what string, got, limit int) {
	t.Helper()
	t.Logf("%s: %d of at most %d", what, got, limit)
	if got > limit {
		t.Errorf("too many %s", what)
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func orderAll(t *testing.T, conn *client.Conn, machines int, opt client.Options) {
	t.Helper()
	all, err := conn.Target("m*", opt)
	noError(t, err)
	job, err := all.Call(t.Context(), "test.ping", nil)
	noError(t, err)
	defer job.Close()
	if _, err := job.Groups(); err != nil || job.Counts().Answered != machines {
		t.Fatalf("the order has the counts %+v and the error %v; want %d answers", job.Counts(), err, machines)
	}
}

func pingAll(t *testing.T, conn *client.Conn) {
	t.Helper()
	all, err := conn.Target("m*", client.Options{})
	noError(t, err)
	pings, err := all.Ping(t.Context())
	noError(t, err)
	defer pings.Close()
	for _, err := range pings.Results() {
		noError(t, err)
	}
}

// The machines are in other processes, so the counts are those of the overlord and its client.
func TestEachFurtherMachineCostsTheOverlordLittle(t *testing.T) {
	const few, more = 10, 200
	f := fleettest.New(t, 0)
	type counts struct{ ping, order, liveBytes, goroutines int }
	grow := func(from, by int) counts {
		crowd := fleettest.Simulation{Overlord: f.Address, State: f.State, Prefix: "m", First: from, Count: by}
		fleettest.StartCrowd(t, crowd)
		f.Await(from + by)
		return counts{
			ping:       countAllocations(func() { pingAll(t, f.Conn) }).objects,
			order:      countAllocations(func() { orderAll(t, f.Conn, from+by, client.Options{}) }).objects,
			liveBytes:  countLiveBytes(),
			goroutines: runtime.NumGoroutine(),
		}
	}

	small, large := grow(0, few), grow(few, more)
	wantAtMost(t, "allocations for a machine in a ping", (large.ping-small.ping)/more, 20)
	wantAtMost(t, "allocations for a machine in an order", (large.order-small.order)/more, 25)
	wantAtMost(t, "live bytes for an idle machine", (large.liveBytes-small.liveBytes)/more, 18_000)
	wantAtMost(t, "goroutines for an idle machine", (large.goroutines-small.goroutines)/more, 1)
}

func TestOrderToOneAgentAllocatesLittle(t *testing.T) {
	f := fleettest.New(t, 1)
	order := countAllocations(func() { orderAll(t, f.Conn, 1, client.Options{}) })
	wantAtMost(t, "allocations of client, overlord and agent", order.objects, 1620)
	wantAtMost(t, "bytes in them", order.bytes, 140_000)
}

func TestChangeOfAGroupCostsTheSameAmongManyGroups(t *testing.T) {
	f := fleettest.New(t, 0)
	set := func(group int) error {
		change := &apipb.SetGroupRequest{Name: fmt.Sprint("g", group), Members: "web1"}
		_, err := f.Conn.Fleet.SetGroup(t.Context(), change)
		return err
	}
	alone := countAllocations(func() { noError(t, set(0)) })

	var others errgroup.Group
	others.SetLimit(16)
	for group := range 1000 {
		others.Go(func() error { return set(group) })
	}
	noError(t, others.Wait())

	among := countAllocations(func() { noError(t, set(0)) })
	wantAtMost(t, "allocations among 1,000 groups", among.objects, alone.objects*3/2)
	wantAtMost(t, "bytes in them", among.bytes, alone.bytes*3/2)
}

// The top gets folded results, so it reads only a few bytes more for each further machine.
func TestTopReadsLittleForEachMachineBelowASubOverlord(t *testing.T) {
	const machines = 200
	tree := fleettest.NewTree(t, fleettest.TreeConfig{Levels: []int{1}})
	tree.Crowd(machines)
	_, err := tree.Top.Conn.BuildMap(t.Context(), client.MapOptions{})
	noError(t, err)
	countRead := func() (bytes int) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", tree.Top.PID()))
		noError(t, err)
		_, err = fmt.Sscanf(string(text), "rchar: %d", &bytes)
		noError(t, err)
		return bytes
	}

	var read []int
	for range 7 {
		before := countRead()
		orderAll(t, tree.Top.Conn, machines, client.Options{Delegate: true})
		read = append(read, countRead()-before)
	}
	wantAtMost(t, "bytes that the top reads in an order", slices.Min(read), 20*machines)
}
