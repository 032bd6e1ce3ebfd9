package routes

import (
	"context"
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/mapchoice"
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

func errOf[T any](_ T, err error) error { return err }

func wantCode(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	if err == nil || call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("%v; want the code %v and %q", err, code, text)
	}
}

func wantLines(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if g, w := strings.Join(got, "\n"), strings.Join(want, "\n"); g != w {
		t.Errorf("%s:\n%s\nwant:\n%s", what, g, w)
	}
}

func encoded(v any) []byte { return must(json.Marshal(v)) }

// site is the router of one overlord, with a real store. Its sessions are in memory, so synctest can hold them.
type site struct {
	TreeAPI
	t      *testing.T
	faults *faulttest.Faults
}

func newSite(t *testing.T, name string) *site {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	co.Config.Name, co.Config.Groups.Dir = name, t.TempDir()
	co.Fleet.Load(nil, nil)
	ac := access.New(co, nil)
	return &site{TreeAPI{New(co, ac, targets.New(co, ac))}, t, faults}
}

// answerer is the far end of a session.
type answerer func(ctx context.Context, method string, args []byte) (any, error)

func (a answerer) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(c.TimeoutMs)*time.Millisecond)
		defer cancel()
		answer := func(ctx context.Context, args []byte) (any, error) { return a(ctx, c.Method, args) }
		out, err := core.AnswerParent(c.Method, answer).Answer(ctx, s, c.Args)
		r := &fleetpb.Result{Code: uint32(call.CodeOf(err)), Output: encoded(out)}
		if e, ok := errors.AsType[*call.Error](err); ok {
			r.Detail = e.Detail
		}
		_ = s.Reply(id, r)
	}()
}
func (answerer) Cancel(*session.Session, uint64)            {}
func (answerer) Ack(*session.Session, uint64, *fleetpb.Ack) {}
func (answerer) Open(*session.Session, *session.Stream)     {}
func (answerer) Closed(*session.Session, error)             {}

// answer serves the parent, as the agent of a sub-overlord does.
func (s *site) answer(ctx context.Context, method string, args []byte) (any, error) {
	switch method {
	case session.MethodMap:
		return s.MapBelow(ctx, args)
	case session.MethodPings:
		return s.PingBelow(ctx, args)
	case session.MethodDirectory:
		return s.targets.Records.Part().FromParent[0].Answer(ctx, nil, args)
	}
	return s.targets.GroupsBelow(ctx, args)
}

// answerBriefly answers like a sub-overlord that cannot read its store: only with names, states and pings.
func answerBriefly(machines ...session.MapMachine) answerer {
	return func(_ context.Context, method string, args []byte) (any, error) {
		if method == session.MethodMap {
			return session.MapResult{Machines: machines}, nil
		}
		var in session.PingsArgs
		if method != session.MethodPings || json.Unmarshal(args, &in) != nil {
			return nil, call.Errorf(call.Unavailable, "the store cannot be read")
		}

		out := session.PingsResult{Pongs: make([]session.Pong, len(in.Names))}
		for _, m := range machines {
			if i := slices.Index(in.Names, m.Name); i >= 0 && !m.Alive {
				out.Pongs[i] = session.Pong{Code: uint32(call.NoSession), Detail: m.Problem}
			}
		}
		return out, nil
	}
}

// remember gives the directory the last word of a sub-overlord.
func (s *site) remember(via string, machines ...string) {
	s.Directory.SetSites([]directory.Site{{Via: via, Machines: nameset.Of(machines...)}}, time.Now(), nil)
}

// join gives a machine a session, or a sub-overlord if there is an answerer. The far end reads nothing until awake,
// which may be nil, is closed.
func (s *site) join(name string, sub answerer, awake <-chan struct{}) {
	s.t.Helper()
	s.joinPeer(name, peer{key: must(pki.NewKey()), sub: sub, awake: awake})
}

// peer is the far end of a session that joinPeer makes.
type peer struct {
	key     crypto.Signer
	version string
	sub     answerer
	awake   <-chan struct{}
}

// uplink counts the bytes that cross a pipe, and can slow down those that the far end writes.
type uplink struct {
	net.Conn
	bytes     atomic.Int64
	perSecond atomic.Int64 // Zero means no limit.
}

func (l *uplink) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	l.bytes.Add(int64(n))
	return n, err
}

func (l *uplink) Write(p []byte) (written int, _ error) {
	l.bytes.Add(int64(len(p)))
	for piece := range slices.Chunk(p, 1000) {
		if rate := l.perSecond.Load(); rate > 0 {
			time.Sleep(time.Duration(len(piece)) * time.Second / time.Duration(rate))
		}
		n, err := l.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (s *site) joinPeer(name string, p peer) *uplink {
	s.t.Helper()
	key, sub, awake := p.key, p.sub, p.awake
	id, signer := pki.Identity{Role: pki.Minion, Name: name}, s.Keys.Issuing.Load()
	if sub != nil {
		id.Role, signer = pki.Overlord, s.Keys.Root
		s.Fleet.EnrolledSub(name)
	}
	leaf := must(signer.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now()))
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	here, pipe := net.Pipe()
	there := &uplink{Conn: pipe}
	server := tls.Server(session.Wrap(here, false), session.ServerTLS(opt))
	client := tls.Client(session.Wrap(there, true), session.ClientTLS(opt))
	shaken := make(chan error, 1)
	go func() { shaken <- client.Handshake() }()
	check(s.t, errors.Join(server.Handshake(), <-shaken))
	var ready, served sync.WaitGroup
	ready.Add(2)
	greet := func(h *fleetpb.Hello) func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) {
		return func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) { return h, nil }
	}
	near := must(session.New(server, &session.Options{
		Answer: true, Handler: sub, Ready: func(*session.Session) { ready.Done() },
		Hello: greet(new(fleetpb.Hello)),
	}))
	far := must(session.New(client, &session.Options{
		Handler: sub, Hello: greet(&fleetpb.Hello{AgentVersion: p.version}),
		Ready: func(*session.Session) {
			if ready.Done(); awake != nil {
				<-awake
			}
		},
	}))
	served.Go(func() { _ = near.Serve(s.t.Context()) })
	served.Go(func() { _ = far.Serve(s.t.Context()) })
	s.t.Cleanup(func() { there.Close(); served.Wait() })
	ready.Wait()
	s.Fleet.Join(near, time.Now(), func() bool { return false })
	return there
}

func (s *site) setLiveGroup(name, live, where string) {
	s.t.Helper()
	ctx := s.t.Context()
	check(s.t, s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		return tx.PutGroup(ctx, store.Group{Name: name, Live: live, Where: where})
	}))
	check(s.t, s.Storage.LoadGroups(ctx))
}

// Do serves a request to TreeService in memory.
func (s *site) Do(r *http.Request) (*http.Response, error) {
	_, h := apipbconnect.NewTreeServiceHandler(s.TreeAPI)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

// ping returns all events of a ping of the tree as one.
func (s *site) ping(r *apipb.PingRequest) (*apipb.PingEvent, error) {
	events := must(apipbconnect.NewTreeServiceClient(s, "http://memory").Ping(s.t.Context(), r))
	defer events.Close()
	all := new(apipb.PingEvent)
	for events.Receive() {
		e := events.Msg()
		all.Pongs, all.Hints, all.Closed = append(all.Pongs, e.Pongs...), e.Hints, e.Closed
	}
	return all, events.Err()
}

func (s *site) list(q *apipb.MinionsRequest) (*apipb.TreeMinionsResponse, error) {
	return s.Minions(s.t.Context(), &apipb.TreeMinionsRequest{Minions: q, Groups: true})
}

func (s *site) summary() (*apipb.TreeSummary, error) {
	return s.Summary(s.t.Context(), &apipb.TreeSummaryRequest{})
}

func (s *site) byMap(target, where string) (*apipb.ResolveResponse, error) {
	return s.ResolveByMap(s.t.Context(), &apipb.ResolveRequest{Target: target, Where: where})
}

// byFile resolves a target as Func's programs do.
func (s *site) byFile(target string) (*apipb.ResolveResponse, error) {
	return s.ResolveByMap(mapchoice.With(s.t.Context(), mapchoice.File), &apipb.ResolveRequest{Target: target})
}

func (rt *Router) indexOf(text []byte) (*delegation.Index, error) {
	routes, err := rt.findRoutes(text, mapchoice.File)
	if err != nil {
		return nil, err
	}
	return routes.Index, nil
}

// fetchRecords does what the overlord does by itself when a sub-overlord connects.
func (s *site) fetchRecords() {
	must(s.summary())
	s.targets.Records.Refresh(s.t.Context(), s.Directory.Last().ListSites())
}
