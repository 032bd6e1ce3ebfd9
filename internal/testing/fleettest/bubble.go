package fleettest

import (
	"cmp"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/testing/fleettest/wait"
)

// Bubble holds fleets on a simulated clock and a network in memory. DESIGN.md lists its limits.
type Bubble struct {
	Dir string // Dir is a temporary folder whose path leaves room for that of a socket.

	t       *testing.T
	network *memnet.Network
	fleets  []*Fleet

	mu      sync.Mutex
	hosts   map[string]*Host
	scripts map[string]*Script // The key of scripts is a line of shell code.
}

// Simulate runs a test under testing/synctest. Its clock starts on Monday, 1 June 2026, at 12:00 UTC.
func Simulate(t *testing.T, test func(t *testing.T, b *Bubble)) {
	t.Helper()
	// The first use of a signal starts goroutines that never end, so it must be outside the bubble.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	signal.Stop(signals)

	dir, err := os.MkdirTemp("", "fleet") //nolint:usetesting // TempDir has the name of the test, which may be long.
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)

	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, time.June, 1, 12, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(time.Minute) }) // The clock stops with the test, and some goroutines linger.
		test(t, &Bubble{
			Dir: dir, t: t, network: memnet.New(), hosts: make(map[string]*Host), scripts: make(map[string]*Script),
		})
	})
}

// Start is [Start] in the bubble. The overlord and each of its minions get a [Host].
func (b *Bubble) Start(cfg settings.Config) *Fleet {
	b.t.Helper()
	cfg.State = cmp.Or(cfg.State, filepath.Join(b.Dir, cmp.Or(cfg.Name, "overlord")))
	host := b.Host(cfg.State)
	cfg.Listen = cmp.Or(cfg.Listen, host.Address(51235))
	f := startOn(b.t, host, cfg)
	b.fleets = append(b.fleets, f)
	return f
}

// Pass lets time pass, and returns when all work that is due has been done.
func (b *Bubble) Pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// Settle returns when each running overlord has handled all changes so far, and the sites have reported theirs. It
// takes no time, unless a link is silent or a task waits for one.
func (b *Bubble) Settle() {
	synctest.Wait()
	var settling sync.WaitGroup
	for _, f := range b.fleets {
		if len(f.stopped) == 0 {
			settling.Go(func() { f.Settle() })
		}
	}
	settling.Wait()
	synctest.Wait()
}

// Until lets time pass until a condition holds, and fails the test after [wait.Patience]. It looks only while all
// daemons wait, so it sees no state that lasts for just an instant.
func (b *Bubble) Until(what string, ok func() bool) {
	b.t.Helper()
	b.Within(wait.Patience, what, ok)
}

// Within is Until with another limit.
func (b *Bubble) Within(limit time.Duration, what string, ok func() bool) {
	b.t.Helper()
	began := time.Now()
	synctest.Wait()
	for !ok() {
		waited := time.Since(began)
		if waited >= limit {
			b.t.Fatalf("it did not come true within %s of simulated time that %s", limit, what)
		}
		b.Pass(min(100*time.Millisecond+waited/2, 5*time.Second, limit-waited))
	}
}
