package minion

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/upgrader"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// start runs the agent of a machine; stop ends it and gives what Run gave.
func start(t *testing.T, cfg Config) (listening net.Addr, stop func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cfg.Root = t.TempDir()
	cfg.Inventory = new(false) // It would scan the real host.
	if cfg.ModulesDir == "" {
		cfg.ModulesDir = filepath.Join(cfg.State, "modules.d")
	}
	ready, result := make(chan net.Addr, 1), make(chan error, 1)
	cfg.Ready = func(a net.Addr) { ready <- a }
	go func() { result <- Run(ctx, cfg, NewLogger(t)) }()
	stop = sync.OnceValue(func() error {
		cancel()
		defer wantOnlyDeclaredFiles(t, cfg.State)
		return <-result
	})
	t.Cleanup(func() { _ = stop() })
	select {
	case a := <-ready:
		return a, stop
	case err := <-result:
		result <- err
		t.Fatalf("Run = %v", err)
	}
	return nil, nil
}

func TestRunEnrolsAndServes(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	of.Pending = 2
	o := NewOverlord(t, f).ListenWith(of)
	dir := filepath.Join(t.TempDir(), "state")
	cfg := Config{Name: "Web1", State: dir, Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert), Version: "1.2"}
	_, stop := start(t, cfg)
	p := o.Peer()
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	wait.Until(t, "the facts have come", func() bool { return len(o.Facts()) == 1 })
	if !strings.Contains(string(o.Facts()[0]), `"kernel"`) {
		t.Errorf("facts = %s", o.Facts()[0])
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if err := p.Ended(); err == nil {
		t.Error("the session outlives the agent")
	}
	for _, name := range []string{"minion.key", "root.crt", "certs/dc1.crt", "revoked", "checkpoints", "overlords", "log"} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %o; others may open it", name, info.Mode().Perm())
		}
	}
	certs := Must[[]*x509.Certificate](t)(pki.ParseCerts(Must[[]byte](t)(os.ReadFile(filepath.Join(dir, "certs/dc1.crt")))))
	if len(certs) != 3 {
		t.Errorf("certs/dc1.crt holds %d certificates; want leaf, issuing CA and root", len(certs))
	}

	// A second start asks nobody, needs no pin, and knows what it ran and saw.
	asked := of.Requests()
	cfg.Pin = ""
	_, stop = start(t, cfg)
	p = o.Peer()
	if n := len(p.Session.PeerHello().Checkpoints); n != 1 || p.Session.PeerHello().RevocationNumber != 1 {
		t.Errorf("HELLO = %v", p.Session.PeerHello())
	}
	r := p.Do(f.Call(t, Draft{Method: "agent.log"}))
	WantCode(t, r, call.OK)
	if records := checkLog(t, r.Output, p.Session.PeerCert().PublicKey.(*ecdsa.PublicKey)); len(records) != 1 {
		t.Errorf("the log holds %d records; want the ping", len(records))
	}
	if of.Requests() != asked {
		t.Errorf("asked for a certificate again")
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
}

func TestRunWithToken(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	of.Pending = 1 << 30 // nobody else is let in
	o := NewOverlord(t, f).ListenWith(of)
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, Config{Name: "web1", State: filepath.Join(t.TempDir(), "s"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert), TokenFile: token})
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestRunListens(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	o := NewOverlord(t, f).ListenWith(of)
	dir := filepath.Join(t.TempDir(), "s")
	cfg := Config{Name: "web1", State: dir, Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert), Listen: "127.0.0.1:0"}
	at, stop := start(t, cfg)
	first := o.Peer()
	WantCode(t, first.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK) // the minion's side is open, too
	// The overlord dials, too: the newer session stays, and the minion does not dial against it.
	if err := o.Dial(at.String()); err != nil {
		t.Fatal(err)
	}
	second := o.Peer()
	_ = first.Ended()
	WantCode(t, second.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	select {
	case <-o.Opened:
		t.Error("the minion dials although it has a session")
	case <-time.After(2500 * time.Millisecond): // longer than the first wait of Backoff
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	// With a certificate it can live without an address to dial.
	cfg.Overlords = nil
	at, _ = start(t, cfg)
	if err := o.Dial(at.String()); err != nil {
		t.Fatal(err)
	}
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestRunConnectsAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).ListenWith(NewOffice(f))
	start(t, Config{Name: "web1", State: filepath.Join(t.TempDir(), "s"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert)})
	p := o.Peer()
	for range 2 {
		p.Session.Close(call.Unavailable, "restart")
		_ = p.Ended()
		p = o.Peer()
	}
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestRunFinishesCallsAtTheEnd(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).ListenWith(NewOffice(f))
	_, stop := start(t, Config{Name: "web1", State: filepath.Join(t.TempDir(), "s"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert)})
	p := o.Peer()
	c := p.Start(f.Call(t, Draft{Method: "command.shell", Args: `{"script":"echo begun >&2; sleep 1; echo done"}`, Stream: true}))
	wait.Until(t, "the command runs", func() bool { return c.HasStream("stderr") })
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	r := c.Wait()
	WantCode(t, r, call.OK)
	if !strings.Contains(string(r.Output), "done") {
		t.Errorf("output = %s", r.Output)
	}
}

func TestRunRefusesBadState(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).ListenWith(NewOffice(f))
	good := filepath.Join(t.TempDir(), "good")
	cfg := Config{Name: "web1", State: good, Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert)}
	_, stop := start(t, cfg)
	o.Peer()
	run := func(change func(*Config)) error {
		c := cfg
		c.Root = t.TempDir()
		change(&c)
		ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
		defer cancel()
		return Run(ctx, c, nil)
	}
	if err := run(func(*Config) {}); !errors.Is(err, pki.ErrLocked) {
		t.Errorf("a second agent on one state directory: %v; want ErrLocked", err)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	policy := filepath.Join(t.TempDir(), "policy.yaml")
	write(policy, "- {operator: x}\n")
	for _, tt := range []struct {
		name   string
		change func(*Config)
		says   string
	}{
		{"no pin and no root", func(c *Config) { c.State, c.Pin = filepath.Join(t.TempDir(), "new"), "" }, "pin"},
		{"another pin", func(c *Config) { c.Pin = pki.Pin(NewFleet(t).Root.Cert) }, "a different state directory"},
		{"no overlord", func(c *Config) { c.Overlords = nil }, "overlords"},
		{"a policy that is not there", func(c *Config) { c.Policy = filepath.Join(t.TempDir(), "none.yaml") }, "none.yaml"},
		{"a policy that does not hold", func(c *Config) { c.Policy = policy }, "policy"},
		{"a port in use", func(c *Config) { c.Listen = o.Addr }, "listen"},
		{"a root that does not hold", func(*Config) { write(filepath.Join(good, "root.crt"), "x") }, "root.crt"},
		{"a key that does not hold", func(*Config) { write(filepath.Join(good, "minion.key"), "x") }, "minion.key"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if err := run(tt.change); err == nil || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("Run = %v; want an error that says %q", err, tt.says)
			}
		})
	}
}

func TestRunReadsPolicyAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f).ListenWith(NewOffice(f))
	dir := filepath.Join(t.TempDir(), "s")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "policy.yaml")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("- {operators: alice, methods: test.ping, targets: '*'}\n")
	reload := make(chan os.Signal)
	start(t, Config{Name: "web1", State: dir, Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert), Reload: reload})
	p := o.Peer()
	ping := func() call.Code { return call.Code(p.Do(f.Call(t, Draft{Method: "test.ping"})).Code) }
	if c := ping(); c != call.OK {
		t.Fatalf("ping = %s", c)
	}
	write("- {operators: bob, methods: test.ping, targets: '*'}\n")
	reload <- nil
	wait.Until(t, "the new policy counts", func() bool { return ping() == call.Denied })
	write("nonsense: [")
	reload <- nil
	reload <- nil // the first has been read
	if c := ping(); c != call.Denied {
		t.Errorf("with a policy that cannot be read: ping = %s; want the older policy", c)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	reload <- nil
	reload <- nil
	if c := ping(); c != call.Denied {
		t.Errorf("with a policy that is gone: ping = %s; want the older policy", c)
	}
}

func TestDamagedCertificateIsAskedForAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	o := NewOverlord(t, f).ListenWith(of)
	cfg := Config{Name: "web1", State: filepath.Join(t.TempDir(), "s"), Overlords: []string{o.Addr}, Pin: pki.Pin(f.Root.Cert)}
	_, stop := start(t, cfg)
	o.Peer()
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(cfg.State, "certs", "dc1.crt"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, stop = start(t, cfg)
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	if of.Requests() != 2 {
		t.Errorf("asked %d times; want twice", of.Requests())
	}
	_ = stop()
}

func TestExpiredCertificateIsAskedForAgain(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	of := NewOffice(f)
	of.Now = func() time.Time { return time.Now().Add(-pki.MinionLife - time.Hour) }
	o := NewOverlord(t, f).ListenWith(of)
	dir := filepath.Join(t.TempDir(), "s")
	err := enrolAt(t, o, dir)
	if err == nil || !strings.Contains(err.Error(), "; check the clock") {
		t.Errorf("a certificate that has ended is taken with %v", err)
	}
	of.SetClock(time.Now)
	start(t, Config{Name: "web1", State: dir, Overlords: []string{o.Addr}})
	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func enrolAt(t *testing.T, o *Overlord, dir string) error {
	return Enrol(t.Context(), Config{Name: "web1", State: dir, Overlords: []string{o.Addr}, Pin: o.Fleet.Trust.Pin()}, nil)
}

func TestRunTellsItsCallerOfAnUpgrade(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	running, stop := context.WithCancelCause(t.Context())
	s.started.Ready = func(net.Addr) { stop(upgrader.ErrUpgrade) }
	if err := s.runUntilStopped(t.Context(), running); !errors.Is(err, upgrader.ErrUpgrade) {
		t.Errorf("Run = %v; want ErrUpgrade", err)
	}
}

// A program on trial reports on descriptor 3, so it needs a process of its own.
func TestRunOnTrialEndsAfterItsFirstSession(t *testing.T) {
	t.Parallel()
	if os.Getenv(ChildVariable) == "" {
		WantTrialReports(t, 1)
		return
	}

	f := NewFleet(t)
	c := configIn(t, f, NewOverlord(t, f).ListenWith(NewOffice(f)).Addr)
	c.Trial = call.NewJobID(time.Now()).String()
	WantNil(t, Run(t.Context(), c, nil))
}

func TestClosedDaemonWritesNoMore(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	WantNil(t, s.close())
	_, err := s.own.Append(new(auditpb.MinionRecord))
	WantError(t, err, "closed")
	WantError(t, s.jobs.Trouble(), "closed")
}

func TestRoomIsReservedForTheNewestLog(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	PutFile(t, s.path("log/z.log"), "")
	PutFolder(t, s.path("journal/journal"))
	s.reserveRoom()
	s.book.Want(t, `"cannot reserve disk space" file=journal/journal`, 1)
	var st syscall.Stat_t
	WantNil(t, syscall.Stat(s.path("log/z.log"), &st))
	if st.Size != 0 || st.Blocks == 0 && s.book.Count("file=log/z.log") == 0 { // Some file systems cannot reserve.
		t.Errorf("the log has %d bytes in %d blocks", st.Size, st.Blocks)
	}
	s.cfg.State = s.path("gone")
	if s.reserveRoom(); s.level(fullEvent) != 0 {
		t.Error("a disk of unknown size is reported as full")
	}
}

func TestDaemonBeginsASessionWithWhatItOffers(t *testing.T) {
	t.Parallel()
	underFakeTime(t, func(t *testing.T, s *station) {
		s.reofferIfMissingChanged(t.Context())
		o := NewOverlord(t, s.f)
		records := NewDesk(o, session.MethodRecords, Position(0))
		conn := Pipe(t, s.agent, o, false)
		Background(t, func(ctx context.Context) { s.serve(ctx, conn) })
		p := o.Peer()
		var answer session.OfferResult
		WantNil(t, p.Session.Ask(t.Context(), session.MethodOffer, nil, &answer))
		if offer := string(answer.Offer); !strings.Contains(offer, `"check"`) {
			t.Errorf("offer = %s; want the checks disabled, since there are no plugins", offer)
		}
		if Pass(time.Minute); len(records.Calls()) != 0 || agent.Find[funcd.Server](s.agent) != nil {
			t.Error("want no Func face or records of it")
		}
		p.Session.Close(call.Unavailable, "restart")
		wait.Until(t, "the end is logged", func() bool { return s.book.Count(`msg="session ended" error=`) == 1 })
	})
}

func TestRunStartsAgainUnderAnOrderedName(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := NewOverlord(t, f)
	o.Serve = func(method string, args []byte) ([]byte, error) {
		var in session.RenameArgs
		if method != session.MethodRename || json.Unmarshal(args, &in) != nil {
			return nil, call.Errorf(call.NotFound, "%s", method)
		}
		request, err := pki.ParseRequest(in.CSR)
		if err != nil {
			return nil, err
		}
		chain := f.Chain(t, request.Identity.Name, request.PublicKey, time.Now())
		return json.Marshal(session.RenewResult{Chain: [][]byte{chain[0].Raw, chain[1].Raw, chain[2].Raw}})
	}
	c := configIn(t, f, o.ListenWith(NewOffice(f)).Addr)
	c.Inventory = new(false)
	start(t, c)

	WantCode(t, o.Peer().Do(f.Call(t, Draft{Method: session.OrderRename, Args: `{"name":"web9"}`})), call.OK)
	if got := o.Peer().Session.Peer().Name; got != "web9" {
		t.Errorf("the next session is that of %s", got)
	}
}
