//go:build bench

package fleettest_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/wait"
)

// rig is an overlord in one process and a crowd in another.
type rig struct {
	t        *testing.T
	state    string
	address  string
	overlord *fleettest.Process
	conn     *client.Conn
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, state: filepath.Join(t.TempDir(), "overlord")}
	r.overlord, r.address = fleettest.StartOverlord(t, r.state, "127.0.0.1:0")
	r.dial()
	return r
}

func (r *rig) dial() {
	r.t.Helper()
	conn, err := client.Dial(r.t.Context(), client.Endpoint{State: r.state})
	if err != nil {
		r.t.Fatal(err)
	}
	r.conn = conn
}

func (r *rig) crowd(n int) *fleettest.Process {
	return fleettest.StartCrowd(r.t, fleettest.Simulation{Overlord: r.address, State: r.state, Prefix: "s", Count: n})
}

func (r *rig) connected() int {
	st, err := r.conn.Fleet.Status(r.t.Context(), &apipb.StatusRequest{})
	if err != nil {
		return -1
	}
	return int(st.Connected)
}

func (r *rig) await(n int) {
	r.t.Helper()
	what := fmt.Sprintf("%d machines are connected", n)
	wait.Within(r.t, 3*wait.Patience, what, func() bool { return r.connected() == n })
}

func (r *rig) ping(target string) time.Duration {
	r.t.Helper()
	start := time.Now()
	c, err := r.conn.Target(target, client.Options{Timeout: 30 * time.Second})
	if err != nil {
		r.t.Fatal(err)
	}
	p, err := c.Ping(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	for _, err := range p.Results() {
		if err != nil {
			r.t.Fatal(err)
		}
	}
	if n := p.Counts(); n.Answered != n.Targeted {
		r.t.Fatalf("ping: %+v", n)
	}
	return time.Since(start)
}

func (r *rig) order(target, method string) time.Duration {
	r.t.Helper()
	return r.orderWith(target, method, map[string]any{})
}

func (r *rig) orderWith(target, method string, args map[string]any) time.Duration {
	r.t.Helper()
	return r.orderBy(client.Options{}, target, method, args)
}

func (r *rig) orderBy(opt client.Options, target, method string, args map[string]any) time.Duration {
	r.t.Helper()
	start := time.Now()
	opt.Timeout = 30 * time.Second
	opt.Confirm = func(_ context.Context, g client.Guarded) (int, error) { return len(g.Names), nil }
	c, err := r.conn.Target(target, opt)
	if err != nil {
		r.t.Fatal(err)
	}
	j, err := c.Call(r.t.Context(), method, args)
	if err != nil {
		r.t.Fatal(err)
	}
	if _, err := j.Groups(); err != nil {
		r.t.Fatal(err)
	}
	if n := j.Counts(); n.Answered != n.Targeted {
		r.t.Fatalf("%s: %+v", method, n)
	}
	return time.Since(start)
}

// profiled begins a CPU profile of the overlord when DOMINION_CPUPROFILE asks
// for one, and gives the function that ends it.
func (r *rig) profiled() (end func()) {
	if os.Getenv("DOMINION_CPUPROFILE") == "" {
		return func() {}
	}
	r.overlord.Signal(syscall.SIGUSR2)
	return func() {
		r.overlord.Signal(syscall.SIGUSR2)
		time.Sleep(time.Second) // for the profile to be written
	}
}

// measure returns the medians of the time that work reports, and of the overlord's CPU for it.
func (r *rig) measure(rounds int, work func() time.Duration) (wall, cpu time.Duration) {
	defer r.profiled()()
	var used []time.Duration
	wall = budget.Repeat(rounds, func() time.Duration {
		before := fleettest.CPU(r.t, r.overlord.PID())
		took := work()
		used = append(used, fleettest.CPU(r.t, r.overlord.PID())-before)
		return took
	})
	return wall, budget.Median(used)
}

func formatMachines(n int) string { return budget.FormatCount(n) + " machines" }

func TestBenchFanOut(t *testing.T) {
	n := budget.Size(5000, 20)
	r := newRig(t)
	idleMemory := func() int64 {
		r.overlord.Signal(syscall.SIGUSR1)
		time.Sleep(time.Second) // The other process collects its garbage.
		return fleettest.RSS(t, r.overlord.PID())
	}
	before := idleMemory()
	crowd := r.crowd(n)
	r.await(n)
	for range 2 {
		r.ping("*")
		r.order("*", "test.ping")
	}
	budget.Overlord.Bytes(t, "memory for each of "+formatMachines(n)+", idle", (idleMemory()-before)/int64(n), 24<<10)

	wall, cpu := r.measure(7, func() time.Duration { return r.ping("*") })
	budget.Overlord.Time(t, "ping of "+formatMachines(n), wall, 100*time.Millisecond)
	budget.Overlord.Time(t, "CPU for each machine in that ping", cpu/time.Duration(n), 20*time.Microsecond)

	defer profileCrowd(crowd)()
	wall, cpu = r.measure(7, func() time.Duration { return r.order("*", "test.ping") })
	budget.Overlord.Time(t, "signed and stored read-only order to "+formatMachines(n), wall, 300*time.Millisecond)
	budget.Overlord.Time(t, "CPU for each machine in that order", cpu/time.Duration(n), 40*time.Microsecond)
}

// An order that changes something is on each machine's disk before it starts, and its result before it is sent.
func TestBenchJournal(t *testing.T) {
	n, rounds := budget.Size(1000, 10), budget.Rounds(5)
	r := newRig(t)
	dir := t.TempDir()
	fleettest.StartCrowd(t, fleettest.Simulation{
		Overlord: r.address, State: r.state, Prefix: "s", Count: n, Journals: dir,
	})
	r.await(n)
	order := func() time.Duration { return r.orderWith("*", "command.run", map[string]any{"argv": []string{"true"}}) }
	order()
	wall, _ := r.measure(rounds, order)
	budget.Overlord.Time(t, "order that "+formatMachines(n)+" write to journals on one disk", wall, time.Second)

	var bytes int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			info, infoErr := d.Info()
			if infoErr != nil {
				return infoErr
			}
			bytes += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if at := int64((rounds + 1) * n * 100); bytes < at {
		t.Errorf("the journals hold %d bytes; %d calls make at least %d", bytes, (rounds+1)*n, at)
	}
}

func TestBenchRecovery(t *testing.T) {
	n := budget.Size(2000, 10)
	r := newRig(t)
	r.crowd(n)
	r.await(n)
	r.overlord.Kill()
	time.Sleep(2 * time.Second) // the crowd is in its back-off
	r.overlord, r.address = fleettest.StartOverlord(t, r.state, r.address)
	start := time.Now()
	defer r.profiled()()
	r.dial()
	last, said := 0, time.Now()
	for last < n {
		now := r.connected()
		if now >= 0 && now < last {
			t.Errorf("the count fell from %d to %d", last, now)
		}
		last = max(last, now)
		if testing.Verbose() && time.Since(said) > time.Second {
			said = time.Now()
			t.Logf("%v: %d are back", time.Since(start).Round(time.Millisecond), last)
		}
		if time.Since(start) > time.Minute {
			t.Fatalf("only %d are back after a minute", last)
		}
		time.Sleep(20 * time.Millisecond)
	}
	what := formatMachines(n) + " are back after `kill -9`, from the restart (once)"
	budget.Overlord.Time(t, what, time.Since(start), 10*time.Second)
}

// A machine is pinged while it streams a command's output.
func TestBenchStreaming(t *testing.T) {
	size := budget.Size[int64](500e6, 10e6)
	f := fleettest.New(t, 1)
	big := filepath.Join(t.TempDir(), "big")
	if err := os.WriteFile(big, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(big, size); err != nil {
		t.Fatal(err)
	}
	c, err := f.Conn.Target("m01", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p99 := func(ctx context.Context, atMost int) time.Duration {
		var all []time.Duration
		for len(all) == 0 || len(all) < atMost && ctx.Err() == nil {
			p, err := c.Ping(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for r, err := range p.Results() {
				if err != nil || r.Code != call.OK {
					t.Fatal(r, err)
				}
				all = append(all, r.Took)
			}
			time.Sleep(2 * time.Millisecond)
		}
		slices.Sort(all)
		return all[len(all)*99/100]
	}
	idle := p99(t.Context(), budget.Rounds(500))
	ctx, done := context.WithCancel(t.Context())
	var got int64
	go func() {
		defer done()
		s, err := f.Conn.Target("m01", client.Options{Stream: true, Timeout: -1})
		if err != nil {
			t.Error(err)
			return
		}
		j, err := s.Call(t.Context(), "command.run", map[string]any{"argv": []string{"cat", big}})
		if err != nil {
			t.Error(err)
			return
		}
		for ev, err := range j.Events() {
			if err != nil {
				t.Error(err)
				return
			}
			if o, ok := ev.(*client.Output); ok {
				got += int64(len(o.Data))
			}
		}
	}()
	busy := p99(ctx, 1<<30)
	if got != size {
		t.Errorf("%d bytes came; want %d", got, size)
	}
	what := "ping beside " + budget.FormatBytes(size) + " of output, 99th percentile"
	budget.Transfers.Time(t, what, busy, max(10*time.Millisecond, 5*idle))
}
