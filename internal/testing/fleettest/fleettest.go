// Package fleettest starts a real overlord and real minions on loopback, in
// this process or in others, for tests and for measuring the budgets.
// [Simulate] puts them on a simulated clock and a network in memory.
package fleettest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/templatetest"
	"dominion/internal/sys/sockets"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/wait"
)

// Fleet is an overlord and its minions in this process. It ends with the test.
type Fleet struct {
	T       testing.TB
	State   string // of the overlord
	Address string // of the overlord, host:port
	Pin     string
	Conn    *client.Conn // over the socket, as root
	Host    *Host        // Host is nil outside a [Bubble].

	Faults faulttest.Faults // These make the overlord's store fail.

	cfg     settings.Config
	log     *slog.Logger
	stop    context.CancelFunc
	stopped chan error
	hosted  *hostedDaemon
	mu      sync.Mutex
	minions []*Minion // several may have one name
}

// Minion is one agent of a fleet.
type Minion struct {
	Name  string
	State string
	Host  *Host // Host is nil outside a [Bubble].

	hosted *hostedDaemon
	stop   context.CancelFunc
	done   chan error
}

// New starts an overlord and n minions, m01 and on, enrolled by autosign. It
// returns when all have a session.
func New(t testing.TB, n int) *Fleet {
	t.Helper()
	f := Start(t, Config())
	for i := range n {
		f.Enrol(fmt.Sprintf("m%02d", i+1), minion.Config{})
	}
	f.Await(n)
	return f
}

// Start starts an overlord without minions. State, name and address are chosen
// here unless cfg has them.
func Start(t testing.TB, cfg settings.Config) *Fleet {
	t.Helper()
	return startOn(t, nil, cfg)
}

func startOn(t testing.TB, host *Host, cfg settings.Config) *Fleet {
	t.Helper()
	if cfg.State == "" {
		cfg.State = chooseState(t)
	}
	cfg.Name = cmp.Or(cfg.Name, "overlord")
	cfg.Root = t.TempDir()
	cfg.Blobs.KeepFree = cmp.Or(cfg.Blobs.KeepFree, 64<<20) // A developer's disk often has less than a tenth free.
	if cfg.Parent != "" {
		cfg.Inventory = cmp.Or(cfg.Inventory, new(false)) // It would scan the real host, for seconds.
	}
	if cfg.Listen == "" {
		cfg.Listen = freeport.Address(t, "tcp")
	}
	f := &Fleet{T: t, State: cfg.State, Host: host, cfg: cfg, log: logger(t)}
	f.Up()
	t.Cleanup(f.end)
	return f
}

// chooseState returns a path for a new state directory that leaves room for that of the socket.
func chooseState(t testing.TB) string {
	t.Helper()
	const maxSocketPath = 107
	state := filepath.Join(t.TempDir(), "overlord")
	if len(filepath.Join(state, client.Socket)) <= maxSocketPath {
		return state
	}

	dir, err := os.MkdirTemp("", "fleet") //nolint:usetesting // TempDir has the name of the test, which is too long.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "overlord")
}

// logger writes warnings to the test's output, or everything if DOMINION_TEST_LOG is set.
func logger(t testing.TB) *slog.Logger {
	level := slog.LevelWarn
	if wantsDebugLog() {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))
}

func wantsDebugLog() bool { return os.Getenv("DOMINION_TEST_LOG") != "" }

// Settings returns the overlord's configuration. A change takes effect with the next Up.
func (f *Fleet) Settings() *settings.Config { return &f.cfg }

// SetStore selects the overlord's store for the next Up: a database URL, or "" for the state directory.
func (f *Fleet) SetStore(url string) { f.cfg.Store = url }

// Up starts the overlord, or restarts it after Down at the same address.
func (f *Fleet) Up() {
	f.T.Helper()
	ready := make(chan string, 1)
	cfg := f.cfg
	cfg.Ready = func(address string) {
		select {
		case ready <- address:
		default: // An overlord that finds a restore starts again by itself.
		}
	}
	ctx, stop := context.WithCancel(store.WithInjector(context.WithoutCancel(f.T.Context()), &f.Faults))
	if !Exists(cfg.State) { // A test that has removed only the store may have left its write-ahead log.
		ctx = templatetest.Use(ctx, f.T)
	}
	stopped := make(chan error, 1)
	f.stop, f.stopped = stop, stopped

	run := func(ctx context.Context, log *slog.Logger) { stopped <- overlord.Run(ctx, cfg, log) }
	var network sockets.Network
	if f.Host == nil {
		go run(ctx, f.log)
	} else {
		f.hosted = f.Host.startDaemon(ctx, run)
		network = sockets.Simulate(f.Host.NewProcess())
	}

	select {
	case f.Address = <-ready:
	case err := <-f.stopped:
		f.stopped <- err
		f.T.Fatalf("overlord: %v", err)
	case <-time.After(wait.Patience):
		f.T.Fatal("the overlord is not ready")
	}
	f.cfg.Listen = f.Address
	conn, err := client.Dial(sockets.WithNetwork(f.T.Context(), network), client.Endpoint{State: f.State})
	if err != nil {
		f.T.Fatal(err)
	}
	f.Conn = conn
	if f.Host != nil {
		synctest.Wait() // A peer that waited may show a restore at once, and the overlord then starts again.
	}
	if f.Pin != "" { // A status would wait for the peers of the last process.
		return
	}
	st, err := conn.Fleet.Status(f.T.Context(), &apipb.StatusRequest{})
	if err != nil {
		f.T.Fatal(err)
	}
	f.Pin = st.Pin
}

// Down stops the overlord gracefully.
func (f *Fleet) Down() {
	f.T.Helper()
	f.Conn.Close()
	f.stop()
	select {
	case err := <-f.stopped:
		f.stopped <- nil
		if err != nil {
			f.T.Errorf("overlord: %v", err)
		}
	case <-time.After(wait.Patience + 30*time.Second):
		_ = pprof.Lookup("goroutine").WriteTo(f.T.Output(), 1) // shows where it hangs
		f.T.Fatal("the overlord does not stop")
	}
}

func (f *Fleet) end() {
	f.mu.Lock()
	minions := f.minions
	f.minions = nil
	f.mu.Unlock()
	for _, m := range minions {
		m.Stop()
	}
	f.Down()
}

// Enrol starts a minion. Name, state and overlord are set here; cfg may add
// more. It does not wait for a session.
func (f *Fleet) Enrol(name string, cfg minion.Config) *Minion {
	f.T.Helper()
	if cfg.State == "" {
		cfg.State = filepath.Join(f.T.TempDir(), name)
	}
	cfg.Name, cfg.Pin = name, f.Pin
	cfg.Root = f.cfg.Root
	// Its reports would use up the faults that tests inject.
	cfg.Inventory = cmp.Or(cfg.Inventory, new(false))
	cfg.Confd.Listen = cmp.Or(cfg.Confd.Listen, "127.0.0.1:0")                     // many fleets cannot share port 1814
	cfg.ModulesDir = cmp.Or(cfg.ModulesDir, filepath.Join(cfg.State, "modules.d")) // it need not exist
	if len(cfg.Overlords) == 0 && cfg.Listen == "" {
		cfg.Overlords = []string{f.Address}
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(f.T.Context()))
	m := &Minion{Name: name, State: cfg.State, stop: stop, done: make(chan error, 1)}

	run := func(ctx context.Context, log *slog.Logger) { m.done <- minion.Run(ctx, cfg, log) }
	if f.Host == nil {
		go run(ctx, f.log.With("minion", name))
	} else {
		m.Host = f.Host.bubble.Host(cfg.State)
		m.hosted = m.Host.startDaemon(ctx, run)
	}

	f.mu.Lock()
	f.minions = append(f.minions, m)
	f.mu.Unlock()
	return m
}

// Stop stops the minion gracefully and returns the result of its Run.
func (m *Minion) Stop() error {
	m.stop()
	err := <-m.done
	m.done <- err
	return err
}

// HasEnded reports whether the minion's Run has returned.
func (m *Minion) HasEnded() bool { return len(m.done) > 0 }

// Connected is how many minions have a session.
func (f *Fleet) Connected() int {
	f.T.Helper()
	st, err := f.Conn.Fleet.Status(f.T.Context(), &apipb.StatusRequest{})
	if err != nil {
		f.T.Fatal(err)
	}
	return int(st.Connected)
}

// Await waits until n minions have a session.
func (f *Fleet) Await(n int) {
	f.T.Helper()
	f.Until(fmt.Sprintf("%d machines are connected", n), func() bool { return f.Connected() == n })
}

// Settle waits until the overlord and its connected sites have handled all changes so far. It reports whether all did.
func (f *Fleet) Settle() bool {
	resp, err := f.Conn.Fleet.AwaitSettled(f.T.Context(), &apipb.AwaitSettledRequest{})
	if err != nil {
		f.T.Errorf("AwaitSettled: %v", err)
	}
	return resp.GetIsSettled()
}

// Until waits for a condition, and fails the test on timeout.
func (f *Fleet) Until(what string, ok func() bool) {
	f.T.Helper()
	if f.Host != nil {
		f.Host.bubble.Until(what, ok)
		return
	}
	wait.Until(f.T, what, ok)
}

// Exists reports whether a file is there.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// Config returns the configuration of an overlord that autosigns minions named m*.
func Config() settings.Config {
	return settings.Config{Autosign: []settings.AutosignRule{{Names: "m*"}}}
}
