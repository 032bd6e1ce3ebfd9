package fleettest

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing/synctest"

	"dominion/internal/machine/probe"
	"dominion/internal/minion/prober"
	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
	"dominion/internal/sys/sockets"
	"dominion/internal/testing/fleettest/memnet"
)

// Host is a machine in a [Bubble]. Its address, its cuts and its log outlast the restarts of its daemon.
type Host struct {
	*memnet.Host
	bubble *Bubble
	dir    string

	mu       sync.Mutex
	log      strings.Builder
	services func() probe.Report // services is nil while all are well.
}

// Host returns the host that has a directory, such as the state of a daemon. The first call adds it.
func (b *Bubble) Host(dir string) *Host {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hosts[dir] == nil {
		b.hosts[dir] = &Host{Host: b.network.AddHost(), bubble: b, dir: dir}
		b.t.Cleanup(b.hosts[dir].showLog)
	}
	return b.hosts[dir]
}

// Log returns all that the daemons of this host have logged, as lines of JSON.
func (h *Host) Log() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.String()
}

// SetServices sets what the host's agent learns from systemd when it is probed.
func (h *Host) SetServices(read func() probe.Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.services = read
}

func (h *Host) readServices(context.Context) probe.Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.services == nil {
		return probe.Report{Outcome: probe.Checked}
	}
	return h.services()
}

// showLog shows the end of the log after a failure, or all of it if DOMINION_TEST_LOG is set.
func (h *Host) showLog() {
	switch t, text := h.bubble.t, h.Log(); {
	case text == "":
	case wantsDebugLog():
		t.Logf("the log of %s:\n%s", h.dir, text)
	case t.Failed():
		t.Logf("the end of the log of %s:\n%s", h.dir, text[max(0, len(text)-3000):])
	}
}

// Snapshot copies the host's directory at a moment when all daemons wait. revert puts the copy in its place, as often
// as needed. The host's daemon must not run then.
func (h *Host) Snapshot() (revert func()) {
	t := h.bubble.t
	t.Helper()
	saved := filepath.Join(t.TempDir(), "snapshot")
	synctest.Wait()
	h.replaceTree(saved, h.dir)
	return func() { h.replaceTree(h.dir, saved) }
}

func (h *Host) replaceTree(old, with string) {
	t := h.bubble.t
	if err := os.RemoveAll(old); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", "--sparse=always", with, old).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", with, err, out)
	}
}

// hostedDaemon is one run of an overlord or agent on a Host.
type hostedDaemon struct {
	host    *Host
	sockets *memnet.Process
	killed  chan struct{}
}

// startDaemon calls run in a goroutine, with the host's network, scripts, services and log.
func (h *Host) startDaemon(ctx context.Context, run func(context.Context, *slog.Logger)) *hostedDaemon {
	d := &hostedDaemon{host: h, sockets: h.NewProcess(), killed: make(chan struct{})}
	ctx = process.WithSimulator(sockets.WithNetwork(ctx, sockets.Simulate(d.sockets)), d)
	ctx = prober.WithSimulator(ctx, h.readServices)
	level := slog.LevelInfo
	if wantsDebugLog() {
		level = slog.LevelDebug
	}

	go func() {
		defer d.sockets.Exit()
		run(ctx, slog.New(slog.NewJSONHandler(d, &slog.HandlerOptions{Level: level})))
	}()
	return d
}

// Write adds to the host's log.
func (d *hostedDaemon) Write(line []byte) (int, error) {
	if await.Closed(d.killed) {
		return len(line), nil
	}

	d.host.mu.Lock()
	defer d.host.mu.Unlock()
	return d.host.log.Write(line)
}

// kill imitates SIGKILL. A goroutine cannot be killed, so the daemon stops in order, but without a network. Then all
// that it has written to its directory meanwhile is undone.
func (d *hostedDaemon) kill(stop func()) {
	dir := d.host.dir
	synctest.Wait()
	d.host.replaceTree(dir+".killed", dir)
	d.sockets.Exit()
	close(d.killed)
	stop()
	synctest.Wait()

	if err := os.RemoveAll(dir); err != nil {
		d.host.bubble.t.Fatal(err)
	}
	if err := os.Rename(dir+".killed", dir); err != nil {
		d.host.bubble.t.Fatal(err)
	}
}

// Kill ends the overlord of a [Bubble] without a word to its peers or a last write. If calls are running, up to its
// grace period passes.
func (f *Fleet) Kill() {
	f.hosted.kill(func() {
		f.Conn.Close()
		f.stop()
		<-f.stopped
		f.stopped <- nil
	})
}

// Kill ends an agent of a [Bubble] and its scripts, without a word to its peers or a last write.
func (m *Minion) Kill() { m.hosted.kill(func() { m.Stop() }) }
