package overlord

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/templatetest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want an error with %q", err, text)
	}
}

func wantRefusal(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want %v with %q", err, code, text)
	}
}

// logBuffer is a log that a test reads while it is written.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func (l *logBuffer) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (l *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	wait.Until(t, "the log has "+text, func() bool { return l.count(text) > 0 })
}

// freshConfig returns the configuration of an overlord that has never run. All its ports are on loopback.
func freshConfig(t *testing.T) settings.Config {
	return settings.Config{
		Root:  t.TempDir(),
		State: filepath.Join(t.TempDir(), "state"), Name: "overlord", Listen: "127.0.0.1:0",
		Provision: settings.ProvisionConfig{Listen: "127.0.0.1:0"},
	}
}

// idle is an overlord that is open but does nothing by itself, so that a test meets no background work.
type idle struct {
	*Overlord
	log    logBuffer
	faults faulttest.Faults
}

func openIdle(t *testing.T, cfg settings.Config) *idle {
	t.Helper()
	return openIdleWith(templatetest.Use(t.Context(), t), t, cfg)
}

func openIdleWith(ctx context.Context, t *testing.T, cfg settings.Config) *idle {
	t.Helper()
	cfg.Root = t.TempDir()
	cfg, err := cfg.WithDefaults()
	must(t, err)
	o := new(idle)
	ctx = store.WithInjector(ctx, &o.faults)
	o.Overlord, err = open(ctx, cfg, &reloads{started: cfg}, o.log.logger(), nil)
	must(t, err)
	o.Life = t.Context()
	t.Cleanup(func() {
		o.Background.Wait()
		must(t, o.close())
	})
	return o
}

func asOperator(ctx context.Context, name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(ctx, caller.Caller{Identity: id, Local: name == caller.Root})
}

type procedure[In, Out any] = func(context.Context, *In) (*Out, error)

// try calls a procedure as root, and returns only its error.
func try[In, Out any](t *testing.T, p procedure[In, Out], in *In) error {
	_, err := p(asOperator(t.Context(), caller.Root), in)
	return err
}

// ask calls a procedure as root. It must succeed.
func ask[In, Out any](t *testing.T, p procedure[In, Out], in *In) *Out {
	t.Helper()
	out, err := p(asOperator(t.Context(), caller.Root), in)
	must(t, err)
	return out
}

// certOf returns a certificate that o has signed.
func certOf(t *testing.T, o *Overlord, role pki.Role, name string) *tls.Certificate {
	t.Helper()
	key, err := pki.NewKey()
	must(t, err)
	ca := o.Keys.Root
	if role == pki.Minion {
		ca = o.Keys.Issuing.Load()
	}
	id := pki.Identity{Role: role, Name: name}
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(t, err)
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// showing returns the options of a peer that shows c and accepts anybody.
func showing(c *tls.Certificate) session.TLSOptions {
	return session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return c, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
}

// machine is the far end of a session. It answers every call with an empty object.
type machine struct {
	*session.Session
	asked logBuffer // It lists the methods.
}

func (m *machine) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	m.asked.Write([]byte(c.Method + "\n"))
	_ = s.Reply(id, &fleetpb.Result{Output: []byte("{}")})
}
func (*machine) Cancel(*session.Session, uint64)            {}
func (*machine) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (*machine) Open(*session.Session, *session.Stream)     {}
func (*machine) Closed(*session.Session, error)             {}

// greet connects the holder of c to o in memory. It returns after the HELLO, or with the reason of the refusal.
func (o *idle) greet(t *testing.T, c *tls.Certificate) (*machine, error) {
	t.Helper()
	a, b := net.Pipe()
	o.Background.Go(func() {
		conn := tls.Server(session.Wrap(a, false), session.ServerTLS(showing(o.Keys.Server.Load())))
		if conn.Handshake() == nil {
			o.serveSession(conn)
		}
	})
	conn := tls.Client(session.Wrap(b, true), session.ClientTLS(showing(c)))
	must(t, conn.Handshake())
	m, outcome := new(machine), make(chan error, 2)
	var err error
	m.Session, err = session.New(conn, &session.Options{
		Handler: m, Hello: sessiontest.Greet, Ready: func(*session.Session) { outcome <- nil },
	})
	must(t, err)
	o.Background.Go(func() { outcome <- errors.Join(net.ErrClosed, m.Serve(t.Context())) })
	return m, <-outcome
}

// connect is greet for a machine that must get a session. It returns once o has registered that.
func (o *idle) connect(t *testing.T, c *tls.Certificate) *machine {
	t.Helper()
	m, err := o.greet(t, c)
	must(t, err)
	must(t, m.request(t, session.MethodFacts, "{}"))
	return m
}

func (m *machine) request(t *testing.T, method, args string) error {
	_, err := m.Session.Call(t.Context(), method, []byte(args))
	return err
}

// subConfig returns the configuration of an overlord that may enrol below top.
func subConfig(t *testing.T, top *Overlord) settings.Config {
	t.Helper()
	cfg := freshConfig(t)
	cfg.Name, cfg.Parent, cfg.Pin = "sub", top.address(t), top.Keys.Pin()
	var err error
	spec := enrol.TokenSpec{Name: cfg.Name, Role: pki.Overlord}
	cfg.Token, _, err = top.Registrar.CreateToken(t.Context(), "local/root", spec)
	must(t, err)
	return cfg
}

// socket serves the API on the socket until the test ends, and returns a client of it.
func (o *idle) socket(t *testing.T) *client.Conn {
	t.Helper()
	ln, err := o.ListenSocket()
	must(t, err)
	api := o.newServer()
	go api.Serve(ln)
	t.Cleanup(func() { api.Close() })
	return dialSocket(t, o.Overlord)
}

// received returns the messages of a stream, and the error that ended it.
func received[T any](s *connect.ServerStreamForClient[T], err error) (all []*T, _ error) {
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for s.Receive() {
		all = append(all, s.Msg())
	}
	return all, s.Err()
}
