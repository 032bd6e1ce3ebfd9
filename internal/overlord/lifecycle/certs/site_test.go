package certs

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/work/job"
	"dominion/target"
)

const day = 24 * time.Hour

// A site is a Manager with real parts and a real store. Nothing listens, and no periodic task runs.
type site struct {
	*Manager
	t      *testing.T
	faults *faulttest.Faults
}

// withSite runs a test in parallel, and with the clock of synctest.
func withSite(t *testing.T, test func(t *testing.T, o *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newSite(t)) })
}

func newSite(t *testing.T) *site {
	co, faults := coretest.OpenWithFaults(t)
	log, err := co.Dir.Root().Create("test.log")
	must(t, err)
	co.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	t.Cleanup(func() { co.Background.Wait(); log.Close() })
	m, err := methods.New(co)
	must(t, err)
	ac := access.New(co, m)
	tr := targets.New(co, ac)
	rt := routes.New(co, ac, tr)
	ek := eventstore.New(co, tr)
	ck := cleanups.New(co, ac, ek)
	cm := New(co, Parts{
		Access: ac, Events: ek, Hosts: standbyhosts.New(co, ac, m, nil), Methods: m, Routes: rt, Rules: sharedrules.New(co, ac, tr),
		Records:   tr.Records,
		Jobs:      jobs.New(co, ac, m, tr, rt, files.New(co, ac), ck),
		Schedules: scheduler.New(co, scheduler.Parts{Access: ac, Events: ek, Methods: m, Routes: rt, Cleanups: ck}),

		OnOperatorRemoved: func(context.Context, string) {},
	})
	co.Registrar, err = enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		OnRevoked: cm.OnRevoked, OnRemoved: cm.OnRemoved, OnGranted: cm.OnGranted,
		Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
	})
	must(t, err)
	return &site{cm, t, faults}
}

// settle lets all work in the background end, including a broadcast that has to wait.
func settle() {
	time.Sleep(2 * listEvery)
	synctest.Wait()
}

func (o *site) wantLogged(text string) {
	o.t.Helper()
	if log, err := o.Dir.ReadFile("test.log"); !strings.Contains(string(log), text) {
		o.t.Errorf("the log lacks %q: %v\n%s", text, err, log)
	}
}

func (o *site) asRoot() context.Context {
	return caller.With(o.t.Context(), caller.Caller{Identity: o.identity("operator/root"), Local: true})
}

func (o *site) identity(text string) pki.Identity {
	o.t.Helper()
	id, err := pki.ParseIdentity(text)
	must(o.t, err)
	return id
}

// sign returns a valid certificate that the store does not know.
func (o *site) sign(identity string) *tls.Certificate {
	o.t.Helper()
	id, ca := o.identity(identity), o.Keys.Root
	if id.Role == pki.Minion {
		ca = o.Keys.Issuing.Load()
	}
	key, err := pki.NewKey()
	must(o.t, err)
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(o.t, err)
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// enrol returns a certificate that is on record.
func (o *site) enrol(identity string) *tls.Certificate {
	o.t.Helper()
	cert, id := o.sign(identity), o.identity(identity)
	must(o.t, o.Registrar.Adopt(o.t.Context(), "test", cert.Leaf))
	if id.Role == pki.Overlord {
		must(o.t, o.Storage.UpdateCerts(o.t.Context(), func(tx storage.EnrolTx) error { return tx.PutSub(id.Name) }))
	}
	o.OnGranted(id)
	return cert
}

// storeJob stores an open job for one machine, and returns its id.
func (o *site) storeJob(signer *tls.Certificate, method, machine string) string {
	o.t.Helper()
	names, args, salt, now := []string{machine}, []byte("{}"), make([]byte, call.SaltSize), time.Now()
	tree, err := call.NewNames(names)
	must(o.t, err)
	signed, err := call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: method, ArgsDigest: call.Digest(salt, args), IssuedAt: now,
		NotBefore: now, Expiry: now.Add(time.Hour), Count: tree.Len(), Root: tree.Root(),
	}, signer.PrivateKey.(*ecdsa.PrivateKey), signer.Leaf.Raw)
	must(o.t, err)
	p, err := job.NewPlan(job.Request{
		Spec: job.Spec{Signed: signed, Args: args, Salt: salt}, Whom: job.Whom{Names: names},
		Operator: signer.Leaf.Subject.CommonName,
	})
	must(o.t, err)
	must(o.t, o.Storage.BeginJob(o.t.Context(), p, &auditpb.Record{Action: "order"}, nil, nil))
	return p.ID.String()
}

// An agent is the far end of a session. Its fields may be used after settle.
type agent struct {
	*session.Session
	answer *fleetpb.Result // It answers every call.
	lists  int             // So many revocation lists have come.
}

func (a *agent) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	if c.Method == session.MethodRevocations {
		a.lists++
	}
	_ = s.Reply(id, a.answer)
}
func (*agent) Cancel(*session.Session, uint64)            {}
func (*agent) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (*agent) Open(*session.Session, *session.Stream)     {}
func (*agent) Closed(*session.Session, error)             {}

// connect adds a session over a pipe to the fleet.
func (o *site) connect(cert *tls.Certificate) *agent {
	o.t.Helper()
	options := func(c *tls.Certificate) session.TLSOptions {
		return session.TLSOptions{
			Certificate: func() (*tls.Certificate, error) { return c, nil },
			Verify:      func(tls.ConnectionState) error { return nil },
		}
	}
	near, far := net.Pipe()
	server := tls.Server(session.Wrap(near, false), session.ServerTLS(options(o.Keys.Server.Load())))
	client := tls.Client(session.Wrap(far, true), session.ClientTLS(options(cert)))
	shaken := make(chan error, 1)
	go func() { shaken <- client.Handshake() }()
	must(o.t, errors.Join(server.Handshake(), <-shaken))
	serve := func(conn *tls.Conn, opt *session.Options) *session.Session {
		s, err := session.New(conn, opt)
		must(o.t, err)
		o.Background.Go(func() { _ = s.Serve(o.Life) })
		return s
	}
	a := &agent{answer: &fleetpb.Result{Output: []byte("{}")}}
	s := serve(server, &session.Options{Handler: new(agent), Answer: true})
	a.Session = serve(client, &session.Options{Handler: a, Hello: sessiontest.Greet})
	synctest.Wait()
	o.Fleet.Join(s, time.Now(), func() bool { return false })
	return a
}

// A handler serves one procedure of the API.
type handler[In, Out any] = func(context.Context, *In) (*Out, error)

func ask[In, Out any](ctx context.Context, h handler[In, Out], in *In) (*Out, error) {
	out, err := h(ctx, in)
	if err != nil {
		return nil, err
	}
	return out, nil
}

func errorOf[T any](_ T, err error) error { return err }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	if err == nil || call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("error %v; want %s with %q", err, code, text)
	}
}
