package uplink

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/rosterapprovals"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must is for steps that fail only if the test itself is wrong.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: %v; want an error with %q", what, err, text)
	}
}

func wantCode(t *testing.T, what string, err error, code call.Code, text string) {
	t.Helper()
	if wantError(t, what, err, text); call.CodeOf(err) != code {
		t.Errorf("%s: %v; want the code %v", what, err, code)
	}
}

// parent is the overlord "top" on loopback. It has the root's key, and answers as the test says.
type parent struct {
	root    *pki.Authority
	address string
	streams chan *session.Stream // It receives the streams that a peer opens, while it has room.

	mu      sync.Mutex
	answers map[string]any    // by method: a result or an error
	heard   map[string][]byte // by method: the newest arguments
	enrols  func(pki.OverlordRequest) (session.GrantResult, error)
}

func newParent(t *testing.T) *parent {
	t.Helper()
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	p := &parent{
		root: must(pki.NewRoot(time.Now().Add(-3 * pki.OverlordLife))), address: ln.Addr().String(),
		streams: make(chan *session.Stream, 4), answers: make(map[string]any), heard: make(map[string][]byte),
	}
	p.grants(0, nil)
	opt := p.tlsOf(pki.Overlord, "top")
	split := session.NewListener(ln, session.ListenOptions{
		Fleet: opt, HTTP: &opt, Serve: func(ctx context.Context, conn *tls.Conn) {
			_ = must(session.New(conn, &session.Options{Answer: true, Handler: p})).Serve(ctx)
		},
	})
	mux := http.NewServeMux()
	mux.Handle(apipbconnect.NewEnrolServiceHandler(p))
	server := &http.Server{Handler: mux}
	var wg sync.WaitGroup
	wg.Go(func() { _ = split.Run(t.Context()) })
	wg.Go(func() { _ = server.Serve(split.HTTP()) })
	t.Cleanup(func() { server.Close(); wg.Wait() })
	return p
}

func (p *parent) certOf(role pki.Role, name string) *tls.Certificate {
	key, signer := must(pki.NewKey()), p.root
	if role == pki.Minion {
		signer = &pki.Authority{Cert: must(p.root.NewIssuing("top", key.Public(), time.Now())), Key: key}
	}
	id := pki.Identity{Role: role, Name: name}
	leaf := must(signer.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now()))
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw, p.root.Cert.Raw}, PrivateKey: key, Leaf: leaf}
}

func (p *parent) tlsOf(role pki.Role, name string) session.TLSOptions {
	cert := p.certOf(role, name)
	return session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
}

// grant returns certificates that were signed so long ago.
func (p *parent) grant(r pki.OverlordRequest, age time.Duration) session.GrantResult {
	leaf, issuing := must(pki.ParseRequest(r.CSR)), must(pki.ParseRequest(r.IssuingCSR))
	at, name := time.Now().Add(-age), leaf.Identity.Name
	cert := must(p.root.Sign(pki.Template{Identity: leaf.Identity, PublicKey: leaf.PublicKey}, at))
	return session.GrantResult{
		State: session.GrantGranted, Chain: [][]byte{cert.Raw, p.root.Cert.Raw},
		Issuing: must(p.root.NewIssuing(name, issuing.PublicKey, at)).Raw,
		LogKey: must(pki.SignLogKey(p.root, pki.LogKey{
			LogID: r.LogID, Overlord: name, PublicKey: r.LogKey, NotAfter: p.root.Cert.NotAfter,
		})),
	}
}

// grants makes the parent answer an enrolment with certificates of that age, and with a revocation list.
func (p *parent) grants(age time.Duration, list []byte) {
	p.onEnrol(func(r pki.OverlordRequest) (session.GrantResult, error) {
		g := p.grant(r, age)
		g.Revocations = list
		return g, nil
	})
}

func (p *parent) rejects() {
	p.onEnrol(func(pki.OverlordRequest) (session.GrantResult, error) {
		return session.GrantResult{State: session.GrantRejected}, nil
	})
}

func (p *parent) onEnrol(answer func(pki.OverlordRequest) (session.GrantResult, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enrols = answer
}

// Request implements apipbconnect.EnrolServiceHandler.
func (p *parent) Request(_ context.Context, r *apipb.EnrolRequest) (*apipb.EnrolResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := r.Overlord
	g, err := p.enrols(pki.OverlordRequest{CSR: r.Csr, IssuingCSR: o.IssuingCsr, LogKey: o.LogKey, LogID: o.LogId})
	out := &apipb.EnrolResponse{
		State: apipb.EnrolResponse_GRANTED, Chain: g.Chain, Issuing: g.Issuing, LogKey: g.LogKey,
		Revocations: g.Revocations,
	}
	if g.State == session.GrantRejected {
		out.State = apipb.EnrolResponse_REJECTED
	}
	return out, err
}

// says sets the answer to a method of the session: a result or an error.
func (p *parent) says(method string, answer any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers[method] = answer
}

// asked decodes the newest arguments of a method.
func (p *parent) asked(t *testing.T, method string, args any) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	check(t, json.Unmarshal(p.heard[method], args))
}

func (p *parent) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard[c.Method] = bytes.Clone(c.Args)
	r := new(fleetpb.Result)
	if err, failed := p.answers[c.Method].(error); failed {
		r.Code, r.Detail = uint32(call.CodeOf(err)), err.Error()
	} else {
		r.Output = must(json.Marshal(p.answers[c.Method]))
	}
	_ = s.Reply(id, r)
}

func (p *parent) Open(_ *session.Session, st *session.Stream) {
	st.Accept()
	select {
	case p.streams <- st:
	default:
	}
}
func (*parent) Cancel(*session.Session, uint64)            {}
func (*parent) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (*parent) Closed(*session.Session, error)             {}

// list returns a signed revocation list of that number, with the entries.
func (p *parent) list(number int, entries ...pki.Revoked) ([]byte, *pki.RevocationList) {
	list := pki.NewRevocations()
	for range number {
		list = list.Add(time.Now(), entries...)
	}
	return must(pki.SignRevocations(p.root, list)), list
}

// pair returns both ends of a session on loopback: that of mid, and that of its peer.
func (p *parent) pair(t *testing.T, role pki.Role, peer string) (near, far *session.Session) {
	t.Helper()
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	there := must(net.Dial("tcp", ln.Addr().String()))
	client := tls.Client(session.Wrap(there, true), session.ClientTLS(p.tlsOf(role, peer)))
	server := tls.Server(session.Wrap(must(ln.Accept()), false), session.ServerTLS(p.tlsOf(pki.Overlord, "mid")))
	shaken := make(chan error, 1)
	go func() { shaken <- client.Handshake() }()
	check(t, errors.Join(server.Handshake(), <-shaken))
	var ready, served sync.WaitGroup
	ready.Add(2)
	done := func(*session.Session) { ready.Done() }
	limits := session.Limits{Hello: wait.Patience}
	near = must(session.New(server, &session.Options{Answer: true, Handler: p, Ready: done, Limits: limits}))
	far = must(session.New(client, &session.Options{Handler: p, Ready: done, Limits: limits}))
	served.Go(func() { _ = near.Serve(t.Context()) })
	served.Go(func() { _ = far.Serve(t.Context()) })
	t.Cleanup(served.Wait)
	ready.Wait()
	return near, far
}

// sub is the sub-overlord "mid" below a parent, with real parts and a real store. It does not listen, and does nothing
// in the background unless the test starts it.
type sub struct {
	*Link
	t      *testing.T
	top    *parent
	faults faulttest.Faults

	mu  sync.Mutex
	log strings.Builder
}

// newSub returns a sub-overlord that has not enrolled yet.
func newSub(t *testing.T) *sub {
	t.Helper()
	s := &sub{t: t, top: newParent(t)}
	cfg := settings.Config{
		Root: t.TempDir(), State: filepath.Join(t.TempDir(), "mid"), Name: "mid", ModulesDir: t.TempDir(),
		Inventory: new(false), // It would scan the real host.
	}
	cfg.Confd.Listen = "127.0.0.1:0"
	log := slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{Level: slog.LevelDebug}))
	co := core.New(must(cfg.WithDefaults()), must(pki.OpenDir(cfg.State)), log)
	co.Life, co.Trust = t.Context(), must(pki.NewTrust(s.top.root.Cert))
	co.Parent = &core.Parent{Address: s.top.address, Pin: pki.Pin(s.top.root.Cert)}

	m := must(methods.New(co))
	ac := access.New(co, m)
	tr := targets.New(co, ac)
	rt := routes.New(co, ac, tr)
	ek := eventstore.New(co, tr)
	ck := cleanups.New(co, ac, ek)
	p := Parts{
		Access: ac, Methods: m, Routes: rt, Events: ek, Rules: sharedrules.New(co, ac, tr), Records: tr.Records,
		Schedules: scheduler.New(co, scheduler.Parts{Access: ac, Events: ek, Methods: m, Routes: rt, Cleanups: ck}),
		Jobs:      jobs.New(co, ac, m, tr, rt, files.New(co, ac), ck), Hosts: standbyhosts.New(co, ac, m, nil),
	}
	p.Certs = certs.New(co, certs.Parts{
		Access: ac, Events: p.Events, Hosts: p.Hosts, Jobs: p.Jobs, Methods: m, Records: tr.Records,
		Routes: rt, Rules: p.Rules, Schedules: p.Schedules, OnOperatorRemoved: func(context.Context, string) {},
	})
	p.Rosters = rosterapprovals.New(co, rosterapprovals.Parts{Access: ac, Events: p.Events, Jobs: p.Jobs})
	s.Link = New(co, p)
	co.AllParts = core.PartList{p.Rosters.Part()}

	check(t, p.Hosts.LoadKeys())
	co.Storage = must(storage.Open(store.WithInjector(t.Context(), &s.faults), co.Config, co.Dir, co.Keys, log, nil, nil))
	t.Cleanup(func() {
		co.Background.Wait()
		if co.Parent != nil && co.Parent.Agent != nil {
			check(t, co.Parent.Agent.Close())
		}
		check(t, errors.Join(co.Storage.Close(), co.Dir.Close()))
	})
	co.Directory = directory.NewKeeper(&co.Config, &co.Fleet, co.Storage, co.Parent == nil, co.Tasks.NoteChange)
	check(t, errors.Join(co.OpenClock(t.Context()), p.Events.Open(t.Context()), ac.OpenPolicy(t.Context())))
	co.Fleet.Load([]string{"m1", "m2", "m3"}, nil)
	return s
}

// enrolled returns a sub-overlord with certificates of that age, and with an agent that has no session.
func enrolled(t *testing.T, age time.Duration) *sub {
	t.Helper()
	s := newSub(t)
	s.top.grants(age, nil)
	check(t, s.Enrol(t.Context()))
	check(t, s.Access.ChangeStanding(t.Context(), func(has *access.Standing) { *has = access.Standing{} }))
	s.openRegistrar(nil)
	check(t, s.StartAgent(t.Context()))
	return s
}

func (s *sub) openRegistrar(root *pki.Authority) {
	s.Registrar = must(enrol.New(enrol.Config{
		Store: s.Storage.Enrolment(), RootCert: s.Keys.RootCert, Root: root, Issuing: s.Keys.Issuing.Load(),
		Overlord: "mid", LogID: s.Storage.LogID(), Relay: s.GrantRelay(), RootHost: func() string { return "top" },
		Glob: func(string) (func(string) bool, error) { return nil, errors.ErrUnsupported },
	}))
}

// background runs f until the test ends.
func (s *sub) background(f func(ctx context.Context)) {
	var wg sync.WaitGroup
	wg.Go(func() { f(s.t.Context()) })
	s.t.Cleanup(wg.Wait)
}

// connect runs the agent, and waits for its session with the parent.
func (s *sub) connect() {
	s.t.Helper()
	s.background(func(ctx context.Context) { _ = s.Parent.Agent.Run(ctx, time.Millisecond) })
	wait.Until(s.t, "mid has a session", func() bool { _, ok := s.Parent.Agent.Connected(); return ok })
}

// block puts a folder in the place of a file of the state directory.
func (s *sub) block(name string) (unblock func()) {
	path := filepath.Join(s.Dir.Path(), name)
	check(s.t, errors.Join(os.RemoveAll(path), os.MkdirAll(filepath.Join(path, "full"), 0o700)))
	return func() { check(s.t, os.RemoveAll(path)) }
}

// Write receives the log.
func (s *sub) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(b)
}

func (s *sub) logged(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.log.String(), text)
}

func (s *sub) awaitLog(text string) {
	s.t.Helper()
	wait.Until(s.t, "the log says: "+text, func() bool { return s.logged(text) })
}

// storedList returns the number of the revocation list in the store, or zero.
func (s *sub) storedList() uint64 {
	row, _ := s.Storage.DB.Revocations(s.t.Context())
	return row.Number
}
