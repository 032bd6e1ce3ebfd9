package recovery

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/presence"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/server/uplink"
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
	"dominion/internal/work/job"
	"dominion/target"
)

// A site is a Service with real parts and a real store. Nothing listens, and no periodic task runs.
type site struct {
	*Service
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
	hs := standbyhosts.New(co, ac, m, nil)
	jm := jobs.New(co, ac, m, tr, rt, files.New(co, ac), ck)
	cm := certs.New(co, certs.Parts{
		Access: ac, Events: ek, Hosts: hs, Jobs: jm, Methods: m, Routes: rt, Records: tr.Records,
		Rules:     sharedrules.New(co, ac, tr),
		Schedules: scheduler.New(co, scheduler.Parts{Access: ac, Events: ek, Methods: m, Routes: rt, Cleanups: ck}),

		OnOperatorRemoved: func(context.Context, string) {},
	})
	sv := New(co, Parts{
		Access: ac, Certs: cm, Hosts: hs, Jobs: jm, Presence: presence.New(co, ac, ek, jm), Records: tr.Records,
		Tree:  uplink.New(co, uplink.Parts{Access: ac, Certs: cm, Hosts: hs, Jobs: jm, Records: tr.Records}),
		Nodes: provisioning.New(co, ac, tr, nil, jm, ek, nil),
	})
	co.AllParts = append(co.AllParts, sv.Presence.Part(), sv.Part())
	co.Registrar, err = enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		OnRevoked: cm.OnRevoked, OnRemoved: cm.OnRemoved, OnGranted: cm.OnGranted,
		Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
	})
	must(t, err)
	return &site{sv, t, faults}
}

// settle lets all work in the background end, including a broadcast that has to wait.
func settle() {
	time.Sleep(2 * time.Second)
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
	o.Certs.OnGranted(id)
	return cert
}

// storeJob stores an open job that waits for web1.
func (o *site) storeJob() call.JobID {
	o.t.Helper()
	signer := o.sign("operator/alice")
	names, args, salt, now := []string{"web1"}, []byte("{}"), make([]byte, call.SaltSize), time.Now()
	set, err := call.NewNames(names)
	must(o.t, err)
	signed, err := call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args), IssuedAt: now,
		NotBefore: now, Expiry: now.Add(time.Hour), Count: set.Len(), Root: set.Root(),
	}, signer.PrivateKey.(*ecdsa.PrivateKey), signer.Leaf.Raw)
	must(o.t, err)
	p, err := job.NewPlan(job.Request{
		Spec: job.Spec{Signed: signed, Args: args, Salt: salt, Wait: true}, Whom: job.Whom{Names: names},
		Operator: "alice",
	})
	must(o.t, err)
	must(o.t, o.Storage.BeginJob(o.t.Context(), p, &auditpb.Record{Action: "order"}, nil, names))
	return p.ID
}

// An agent is the far end of a session. Its fields may be used after settle.
type agent struct {
	*session.Session                // It is the overlord's end.
	lists            [][]byte       // It holds these signed revocation lists.
	calls            map[string]int // It counts the calls by method.
	silent           bool
}

func (a *agent) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	if a.calls[c.Method]++; a.silent {
		return
	}
	var args session.ListsArgs
	var answer session.RevocationsArgs
	if c.Method == session.MethodLists && json.Unmarshal(c.Args, &args) == nil {
		for _, list := range a.lists {
			if !slices.ContainsFunc(args.Seen, func(d []byte) bool { return bytes.Equal(d, pki.ListDigest(list)) }) {
				answer.List = list
			}
		}
	}
	out, _ := json.Marshal(answer)
	_ = s.Reply(id, &fleetpb.Result{Output: out})
}
func (*agent) Cancel(*session.Session, uint64)            {}
func (*agent) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (*agent) Open(*session.Session, *session.Stream)     {}
func (*agent) Closed(*session.Session, error)             {}

// connect adds a session over a pipe to the fleet. Its agent holds the lists, and can return them.
func (o *site) connect(cert *tls.Certificate, lists ...[]byte) *agent {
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
	a := &agent{lists: lists, calls: make(map[string]int)}
	hello := func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) {
		digest := pki.ListDigest(lists...)
		return &fleetpb.Hello{RevocationsDigest: digest}, nil
	}
	a.Session = serve(server, &session.Options{Handler: new(agent), Answer: true})
	serve(client, &session.Options{Handler: a, Hello: hello})
	synctest.Wait()
	o.Fleet.Join(a.Session, time.Now(), func() bool { return false })
	return a
}

// arrive is connect, and tells the Service.
func (o *site) arrive(cert *tls.Certificate, lists ...[]byte) *agent {
	o.t.Helper()
	a := o.connect(cert, lists...)
	o.Arrived(a.Session)
	settle()
	return a
}

// hold makes the site an overlord that has started with a restored store.
func (o *site) hold() {
	o.t.Helper()
	time.Sleep(time.Second)
	o.Storage.Hold(o.t.Context(), "a test")
	o.Prepare()
	must(o.t, errors.Join(o.Storage.SaveRestore(o.t.Context()), o.Jobs.HoldOpen(o.t.Context())))
}

// signList returns a list of this number that revokes the certificates. The overlord does not learn of it.
func (o *site) signList(number uint64, revoked ...*tls.Certificate) []byte {
	o.t.Helper()
	var entries []pki.Revoked
	for _, c := range revoked {
		entries = append(entries, pki.Revoke(c.Leaf, "stolen"))
	}
	signed, err := pki.SignRevocations(o.Keys.Root, pki.NewRevocations().Unite(time.Now(), entries, number-1))
	must(o.t, err)
	return signed
}

// revoke makes the overlord's next list.
func (o *site) revoke(identity string) {
	o.t.Helper()
	o.enrol(identity)
	must(o.t, errorOf(o.Registrar.Revoke(o.t.Context(), "test", o.identity(identity), "", "")))
	settle()
}

func (o *site) isRevoked(cert *tls.Certificate) bool {
	_, is := o.Access.IsRevoked(cert.Leaf)
	return is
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
