package overlord

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// startAndStop runs an overlord until it is ready, and returns the error of Run.
func startAndStop(ctx context.Context, cfg settings.Config) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cfg.Ready = func(string) { stop() }
	return Run(ctx, cfg, slog.New(slog.DiscardHandler))
}

// withFile runs test while the state directory has another file at a path. If the path leads through a file, that
// becomes a folder, which even root can neither read nor write.
func withFile(t *testing.T, state, path string, test func()) {
	t.Helper()
	first, _, _ := strings.Cut(path, "/")
	place, aside := filepath.Join(state, first), filepath.Join(state, "aside")
	existed := os.Rename(place, aside) == nil
	must(t, os.MkdirAll(filepath.Dir(filepath.Join(state, path)), 0o700))
	must(t, os.WriteFile(filepath.Join(state, path), []byte("{"), 0o600))
	test()
	must(t, os.RemoveAll(place))
	if existed {
		must(t, os.Rename(aside, place))
	}
}

func listenOnLoopback(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { ln.Close() })
	return ln
}

// wantFree fails unless an address can be bound again.
func wantFree(t *testing.T, address string) {
	t.Helper()
	wait.Until(t, address+" is free", func() bool { // A child of another test may hold it until its exec.
		ln, err := net.Listen("tcp", address)
		return err == nil && ln.Close() == nil
	})
}

// Each start uses the same directory and port, so it also shows that the one before has released them.
func TestDamagedFileEndsTheStart(t *testing.T) {
	t.Parallel()
	cfg := freshConfig(t)
	cfg.Listen, cfg.Provision.Enabled = freeport.Address(t, "tcp"), true
	must(t, startAndStop(t.Context(), cfg))
	for path, want := range map[string]string{
		backupstatus.FileRestoring: "run the same dominion restore again",
		"joined/x":                 "joined: is a directory",
		statedir.Parent:            "read parent",
		statedir.LogKey:            "read log.key",
		statedir.Store + "/x":      "open store",
		statedir.Policy:            "read policy",
		"blobs":                    "blobs",
		"perceus":                  "create the directory for node scripts",
		statedir.Socket + "/x":     "remove the old socket",
		statedir.Address + "/x":    "write " + filepath.Join(cfg.State, statedir.Address),
	} {
		withFile(t, cfg.State, path, func() { wantError(t, startAndStop(t.Context(), cfg), want) })
		wantFree(t, cfg.Listen)
	}
	withFile(t, cfg.State, statedir.TLSCert, func() {
		if err := startAndStop(t.Context(), cfg); err == nil || !strings.HasPrefix(err.Error(), "read tls.crt") {
			t.Errorf("Run = %v; want it to stop before it touches any key", err)
		}
	})
	must(t, startAndStop(t.Context(), cfg))
}

func TestStartRefusesWhatIsNotItsOwn(t *testing.T) {
	t.Parallel()
	base, taken := freshConfig(t), listenOnLoopback(t).Addr().String()
	must(t, startAndStop(t.Context(), base))
	for want, change := range map[string]func(*settings.Config){
		"create state directory":       func(c *settings.Config) { c.State = filepath.Join(c.State, statedir.TLSKey) },
		`cannot be renamed to "other"`: func(c *settings.Config) { c.Name = "other" },
		"listen for agents":            func(c *settings.Config) { c.Listen = taken },
		"listen for booting nodes":     func(c *settings.Config) { c.Provision.Enabled, c.Provision.Listen = true, taken },
		"API clients: listen":          func(c *settings.Config) { c.Listen, c.Store = taken, "postgres://"+taken+"/none" },
	} {
		cfg := base
		change(&cfg)
		wantError(t, startAndStop(t.Context(), cfg), want)
	}

	dir, err := pki.OpenDir(base.State)
	must(t, err)
	defer dir.Close()
	must(t, dir.Lock())
	wantError(t, startAndStop(t.Context(), base), pki.ErrLocked.Error())
	shared := base // Such a host opens its port first.
	shared.Listen, shared.Store = freeport.Address(t, "tcp"), "postgres://"+taken+"/none"
	wantError(t, startAndStop(t.Context(), shared), pki.ErrLocked.Error())
	wantFree(t, shared.Listen)
}

// An overlord that started with a part of its state would, for one, admit revoked machines.
func TestStoreFaultEndsTheStart(t *testing.T) {
	t.Parallel()
	cfg, faults := freshConfig(t), new(faulttest.Faults)
	for _, within := range []string{"OpenClock", "eventstore.(*Keeper).Open"} {
		faults.FailOnce(within, 0)
		wantError(t, startAndStop(store.WithInjector(t.Context(), faults), cfg), faulttest.Text)
	}
	o := openIdle(t, cfg)
	coretest.PutCert(t, o.Core, "minion/web1", "1", -time.Hour, 0, "") // The members have to be read again.
	o.faults.Sweep(t, "loadFleet", func() error { return o.loadFleet(t.Context()) })
	for _, within := range []string{
		"OpenIssuers", "LoadRevocations", "loadFleet", "LoadRefusals", "LoadStops", "alerts.(*Service).Load",
		"confddata.(*Keeper).Load", "ReportBrokenCycles", "LoadOpen",
	} {
		must(t, o.files.Close())
		o.faults.FailOnce(within, 0)
		if err := o.prepare(t.Context()); err == nil || !strings.Contains(err.Error(), faulttest.Text) {
			t.Errorf("with a fault in %s, prepare = %v", within, err)
		}
	}

	must(t, o.files.Close())
	o.Config.Store = "shared" // Only such a store holds a map.
	o.faults.FailAll("LoadStoredMap")
	if err := o.prepare(t.Context()); err != nil || o.log.count("using this host's own map") != 1 {
		t.Errorf("without the stored map, prepare = %v; want only a warning", err)
	}
}

// Root has to decide about the open jobs, and the store takes no writes until then.
func TestRestoredOverlordStartsWithoutResumingOrWriting(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	coretest.RollBack(t, o.Core)
	for _, skipped := range []string{"LoadOpen", "OpenIssuers"} {
		must(t, o.files.Close())
		o.faults.FailAll(skipped)
		must(t, o.prepare(t.Context()))
	}
}

func TestHostThatWasTakenOverGivesNoGrace(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	ctx, stop := context.WithCancelCause(t.Context())
	stop(standbyhosts.ErrTakenOver)
	err := o.run(ctx, listenOnLoopback(t), listenOnLoopback(t), nil, nil)
	if o.log.count("msg=stopping grace=0s") != 1 {
		t.Errorf("it waits for running calls, and ends with %v", err)
	}
}

func TestStoppedOverlordLeavesOneFileOfTheStore(t *testing.T) {
	t.Parallel()
	cfg := freshConfig(t)
	must(t, startAndStop(t.Context(), cfg))
	if _, err := os.Stat(filepath.Join(cfg.State, statedir.Store+"-wal")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the write-ahead log: %v; want none, so that the file can be copied", err)
	}
}

func TestIssuingCAOfAnotherFleetEndsTheStart(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	other, err := pki.NewRoot(o.Started)
	must(t, err)
	o.Keys.Issuing.Store(other)
	wantError(t, o.prepare(t.Context()), "the issuing CA is not signed by the root key")
}

func TestSubOverlordsStartFailsOrWaits(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	cfg := freshConfig(t)
	cfg.Parent, cfg.Pin, cfg.TokenFile = top.address(t), top.Keys.Pin(), filepath.Join(t.TempDir(), "missing")
	wantError(t, startAndStop(t.Context(), cfg), "read token")

	cfg.TokenFile = "" // It now waits for an administrator to sign.
	ctx, stop := context.WithCancel(t.Context())
	log, over := new(logBuffer), make(chan error, 1)
	go func() { over <- Run(ctx, cfg, log.logger()) }()
	log.await(t, "asking the parent")
	stop()
	if err := <-over; err != nil {
		t.Errorf("stopped while it waits, Run = %v; want nil", err)
	}

	cfg = subConfig(t, top)
	withFile(t, cfg.State, statedir.Agent, func() { wantError(t, startAndStop(t.Context(), cfg), "state directory") })
}

func TestOptionalPortsAreServed(t *testing.T) {
	t.Parallel()
	cfg, ready, over := freshConfig(t), make(chan string, 1), make(chan error, 1)
	cfg.Provision.Enabled, cfg.Provision.LegacyListen = true, "127.0.0.1:0"
	cfg.MetricsListen, cfg.Ready = freeport.Address(t, "tcp"), func(address string) { ready <- address }
	go func() { over <- Run(t.Context(), cfg, slog.New(slog.DiscardHandler)) }()
	select {
	case <-ready:
		t.Cleanup(func() { must(t, <-over) })
	case err := <-over:
		t.Fatal(err)
	}
	addressIn := func(file string) string {
		b, err := os.ReadFile(filepath.Join(cfg.State, file))
		must(t, err)
		return strings.TrimSpace(string(b))
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: wait.Patience}
	for _, url := range []string{cfg.MetricsListen + "/metrics", addressIn("boot_address") + "/boot/ipxe"} {
		wait.Until(t, url+" answers", func() bool {
			resp, err := web.Get("http://" + url)
			return err == nil && resp.Body.Close() == nil
		})
	}
	conn, err := net.Dial("tcp", addressIn("legacy_address"))
	must(t, err)
	defer conn.Close()
	must(t, errors.Join(conn.SetDeadline(time.Now().Add(wait.Patience)), conn.(*net.TCPConn).CloseWrite()))
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("nobody serves the port of Perceus's protocol")
	}
}

func TestStopCutsOffRequestsAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	o, ln, begun := openIdle(t, freshConfig(t)), listenOnLoopback(t), make(chan struct{})
	api := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		<-r.Context().Done()
	})}
	go api.Serve(ln)
	conn, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: dc1\r\n\r\n")
	must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(wait.Patience))))
	<-begun
	o.finish(t.Context(), api, 0)
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the request goes on")
	}
}

func TestCopyNeedsAStoppedOverlordWithItsKeys(t *testing.T) {
	t.Parallel()
	cfg, to := freshConfig(t), filepath.Join(t.TempDir(), "copy.db")
	copyStore := func() error {
		_, err := storage.CopyStore(t.Context(), cfg.State, "", to, func(int64, int64, string) {})
		return err
	}
	wantError(t, copyStore(), "is not the state directory of an overlord")
	must(t, startAndStop(t.Context(), cfg))
	dir, err := pki.OpenDir(cfg.State)
	must(t, err)
	must(t, dir.Lock())
	wantError(t, copyStore(), "is running; stop it first")
	must(t, dir.Close())
	withFile(t, cfg.State, "lock/x", func() { wantError(t, copyStore(), "lock state directory") })
	withFile(t, cfg.State, statedir.LogKey, func() { wantError(t, copyStore(), "read log.key") })
	must(t, os.Chmod(cfg.State, 0o755))
	wantError(t, copyStore(), "other users can read")
	if _, err := os.Stat(to); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a refused copy has made its target: %v", err)
	}
}
