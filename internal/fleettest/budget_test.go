//go:build bench

package fleettest_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
	"dominion/internal/fleettest/wait"
	"dominion/internal/pki"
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
	st, err := r.conn.Fleet.Status(r.t.Context(), connect.NewRequest(&apipb.StatusRequest{}))
	if err != nil {
		return -1
	}
	return int(st.Msg.Connected)
}

func (r *rig) await(n int) {
	r.t.Helper()
	wait.Until(r.t, fmt.Sprintf("%d machines are connected", n), func() bool { return r.connected() == n })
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
	opt.Timeout, opt.Confirm = 30*time.Second, func(_ context.Context, g client.Guarded) (int, error) { return len(g.Names), nil }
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

// measured runs f rounds times and gives the median of its walls, and the
// overlord's CPU of one round.
func (r *rig) measured(rounds int, f func() time.Duration) (wall, cpu time.Duration) {
	var walls []time.Duration
	defer r.profiled()()
	before := fleettest.CPU(r.t, r.overlord.PID())
	for range rounds {
		walls = append(walls, f())
	}
	cpu = (fleettest.CPU(r.t, r.overlord.PID()) - before) / time.Duration(rounds)
	return median(walls), cpu
}

func median(d []time.Duration) time.Duration {
	slices.Sort(d)
	return d[len(d)/2]
}

func us(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }

func TestBudgetsFanOut(t *testing.T) {
	for _, n := range sizes() {
		r := newRig(t)
		idle := func() int64 {
			r.overlord.Signal(syscall.SIGUSR1)
			time.Sleep(time.Second) // for the collector of another process
			return fleettest.RSS(t, r.overlord.PID())
		}
		before := idle()
		crowd := r.crowd(n)
		r.await(n)
		for range 3 {
			r.ping("*")
			r.order("*", "test.ping")
		}
		if n >= 2000 {
			budget.CheckMissed(t, fmt.Sprintf("memory per idle session, %d sessions", n), float64(idle()-before)/float64(n)/1024, 24, 26, "KB")
		}
		wall, cpu := r.measured(15, func() time.Duration { return r.ping("*") })
		budget.CheckTime(t, fmt.Sprintf("overlord CPU per call, session PING of %d", n), us(cpu)/float64(n), 20, 26, "µs")
		if n == 5000 {
			budget.CheckTime(t, "wall of a session PING of 5000", us(wall)/1e3, 100, 138, "ms")
		}
		wall, cpu = r.measured(15, func() time.Duration { return r.order("*", "test.ping") })
		budget.CheckTime(t, fmt.Sprintf("overlord CPU per call, signed and stored, %d", n), us(cpu)/float64(n), 40, 0, "µs")
		if n == 5000 {
			r.orderWall(crowd, wall, n)
		}
		crowd.Kill()
		r.overlord.Kill()
	}
}

// journalled: an order that changes something is on each machine's disk before it
// starts, and its result before it is sent.
func TestBudgetsJournal(t *testing.T) {
	const n = 1000
	r := newRig(t)
	dir := t.TempDir()
	crowd := fleettest.StartCrowd(t, fleettest.Simulation{Overlord: r.address, State: r.state, Prefix: "s", Count: n, Journals: dir})
	r.await(n)
	order := func() time.Duration { return r.orderWith("*", "command.run", map[string]any{"argv": []string{"true"}}) }
	order()
	before := fleettest.CPU(t, crowd.PID())
	const rounds = 9
	wall, cpu := r.measured(rounds, order)
	minion := (fleettest.CPU(t, crowd.PID()) - before) / (rounds * n)
	read, _ := r.measured(rounds, func() time.Duration { return r.order("*", "test.ping") })
	fmt.Printf("budget: an order to %d journals: %.1f ms, one that only reads %.1f ms; CPU of a call %.1f µs at the minion, %.1f µs at the overlord; %.0f stored results/s\n",
		n, us(wall)/1e3, us(read)/1e3, us(minion), us(cpu)/n, n/wall.Seconds())
	budget.Check(t, fmt.Sprintf("wall of a journalled order to %d", n), us(wall)/1e3, 1000, "ms")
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

func TestBudgetsRecovery(t *testing.T) {
	const n = 2000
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
	budget.Check(t, "2000 machines back after kill -9, from listening again", time.Since(start).Seconds(), 10, "s")
}

// streaming: another operator's pings of a minion that streams 1 GB.
func TestBudgetsStreaming(t *testing.T) {
	f := fleettest.New(t, 1)
	big := filepath.Join(t.TempDir(), "big")
	if err := os.WriteFile(big, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(big, 1<<30); err != nil {
		t.Fatal(err)
	}
	c, err := f.Conn.Target("m01", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p99 := func(ctx context.Context, atMost int) time.Duration {
		var all []time.Duration
		for len(all) < atMost && ctx.Err() == nil {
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
	idle := p99(t.Context(), 500)
	ctx, done := context.WithCancel(t.Context())
	start := time.Now()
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
	fmt.Printf("budget: streamed %d MB in %.1f s; ping p99 %v idle, %v beside it\n", got>>20, time.Since(start).Seconds(), idle, busy)
	budget.Check(t, "ping p99 beside a stream of 1 GB", us(busy)/1e3, max(10, 5*us(idle)/1e3), "ms")
	if got != 1<<30 {
		t.Errorf("%d bytes came; want %d", got, 1<<30)
	}
}

// budgetVerification is what one P-256 verification took, in microseconds, on
// the machine and at the time at which the budgets were set.
const budgetVerification = 59

// orderWall holds the wall time of an order against its budget. It is processor
// time that is being shared, most of it P-256 verifications, one by each minion:
// so the time that one takes here and now is measured in the same run, and the
// figure is given as it is and at the speed of the budget.
func (r *rig) orderWall(crowd *fleettest.Process, wall time.Duration, n int) {
	const rounds = 5
	if os.Getenv("DOMINION_CROWD_CPUPROFILE") != "" {
		crowd.Signal(syscall.SIGUSR2)
	}
	before := fleettest.CPU(r.t, crowd.PID())
	for range rounds {
		r.order("*", "test.ping")
	}
	minion := (fleettest.CPU(r.t, crowd.PID()) - before) / time.Duration(rounds*n)
	if os.Getenv("DOMINION_CROWD_CPUPROFILE") != "" {
		crowd.Signal(syscall.SIGUSR2)
		time.Sleep(time.Second) // for the profile to be written
	}
	one := verification(r.t)
	fmt.Printf("budget: wall of an order to %d as measured: %.1f ms; a verification takes %.1f µs now, %d when the budget was set; minion CPU %.1f µs\n",
		n, us(wall)/1e3, one, budgetVerification, us(minion))
	budget.CheckMissed(r.t, fmt.Sprintf("wall of an order to %d, at the budget's speed of verification", n), us(wall)/1e3*budgetVerification/one, 300, 352, "ms")
}

// verification is the time of one ECDSA P-256 verification in microseconds,
// the dearest part of an order.
func verification(t *testing.T) float64 {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	s, err := call.Sign(&call.Order{Method: "a.b", Expiry: time.Now().Add(time.Hour), IssuedAt: time.Now(), NotBefore: time.Now()}, key, nil)
	if err != nil {
		t.Fatal(err)
	}
	return float64(testing.Benchmark(func(b *testing.B) {
		for b.Loop() {
			if err := call.VerifySignature(&key.PublicKey, s.Order, s.Signature); err != nil {
				b.Fatal(err)
			}
		}
	}).NsPerOp()) / 1e3
}

// sizes are the fleets to measure; DOMINION_BENCH_SIZE picks one.
func sizes() []int {
	if n, err := strconv.Atoi(os.Getenv("DOMINION_BENCH_SIZE")); err == nil {
		return []int{n}
	}
	return []int{1000, 5000}
}

// An idle minion is a real process of the real binary.
func TestBudgetsMinion(t *testing.T) {
	binary := program.Today(t)
	r := newRig(t)
	tok, err := r.conn.Admin.CreateToken(t.Context(), connect.NewRequest(&apipb.CreateTokenRequest{Name: "*"}))
	if err != nil {
		t.Fatal(err)
	}
	st, err := r.conn.Fleet.Status(t.Context(), connect.NewRequest(&apipb.StatusRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, "minion", "--state", filepath.Join(t.TempDir(), "m"), "--name", "m", "--overlord", r.address, "--pin", st.Msg.Pin)
	cmd.Env = append(os.Environ(), "DOMINION_TOKEN="+tok.Msg.Token)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	r.await(1)
	r.order("m", "test.ping")
	time.Sleep(70 * time.Second) // Its first inventory comes at any time of the first minute.
	before := fleettest.CPU(t, cmd.Process.Pid)
	time.Sleep(10 * time.Second)
	used := fleettest.CPU(t, cmd.Process.Pid) - before
	budget.Check(t, "resident memory of an idle minion", float64(fleettest.RSS(t, cmd.Process.Pid))/(1<<20), 20, "MB")
	budget.Check(t, "CPU of an idle minion in 10 s", us(used)/1e3, 10, "ms")
}
