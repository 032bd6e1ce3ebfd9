package jobs

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/rollout"
	"dominion/target"
)

// rig is a Manager with a real store and a simulated clock. The machines m1 to m3 and the sub-overlord rack1 are
// enrolled, and alice may do everything. It has not loaded its open jobs yet.
type rig struct {
	*Manager
	t         *testing.T
	faults    *faulttest.Faults
	endLife   context.CancelFunc
	heartbeat *session.Clock
	operators map[string]*tls.Certificate
	log       logBuffer
}

// onRig runs a test in parallel, on a rig of its own.
func onRig(t *testing.T, test func(t *testing.T, g *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// Heartbeats keep the clock running, so synctest would never see a deadlock.
		hangs := time.AfterFunc(15*time.Minute, func() { panic(t.Name() + " hangs") })
		t.Cleanup(func() { hangs.Stop() })
		co, faults := coretest.OpenWithFaults(t)
		g := &rig{t: t, faults: faults, operators: make(map[string]*tls.Certificate)}
		// The store has the same logger, so it is replaced in place.
		*co.Log = *slog.New(slog.NewTextHandler(&g.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		co.Life, g.endLife = context.WithCancel(t.Context())
		co.Fleet.Load([]string{"m1", "m2", "m3", "rack1"}, nil)
		catalogue, err := methods.New(co)
		g.must(err)
		ac := access.New(co, catalogue)
		tr := targets.New(co, ac)
		ck := cleanups.New(co, ac, eventstore.New(co, tr))
		g.Manager = New(co, ac, catalogue, tr, routes.New(co, ac, tr), files.New(co, ac), ck)
		g.must(g.files.Open())
		g.heartbeat = session.NewClock(time.Second, time.Hour)
		g.Background.Go(func() { _ = g.heartbeat.Run(g.Life) })
		t.Cleanup(func() {
			g.Background.Wait()
			g.must(g.files.Close())
		})
		g.allow("*")
		test(t, g)
	})
}

func (g *rig) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// wantError fails unless err has the code and contains the text.
func (g *rig) wantError(what string, err error, code call.Code, text string) {
	g.t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		g.t.Errorf("%s: %v; want the code %v and %q", what, err, code, text)
	}
}

// pass lets time go by, and returns when all work that was due is done.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// logged reports whether the log has got a text since the last call.
func (g *rig) logged(text string) bool {
	synctest.Wait()
	g.log.mu.Lock()
	defer g.log.mu.Unlock()
	defer g.log.text.Reset()
	return strings.Contains(g.log.text.String(), text)
}

func (g *rig) wantLogged(text string) {
	g.t.Helper()
	if !g.logged(text) {
		g.t.Errorf("the log lacks %q", text)
	}
}

// audited counts the audit records of an action on a job.
func (g *rig) audited(action string, id call.JobID) (n int) {
	g.t.Helper()
	synctest.Wait()
	for row, err := range g.Storage.DB.LogRows(g.t.Context(), 0, g.Storage.LogSize()) {
		g.must(err)
		if rec, _ := audit.Decode(row.Leaf); rec.GetAction() == action && rec.GetSubject() == id.String() {
			n++
		}
	}
	return n
}

// allow puts a policy in force that gives alice all rights on some machines. It reviews no job.
func (g *rig) allow(machines string) {
	g.t.Helper()
	coretest.WriteFile(g.t, g.Core, statedir.Policy, "- {operators: alice, methods: '*', targets: '"+machines+"'}\n"+
		"- {operators: alice, read: '*', targets: '*'}\n")
	g.must(g.access.LoadPolicy())
}

// as returns the context of an operator's request.
func (g *rig) as(name string) context.Context {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return caller.With(g.t.Context(), caller.Caller{Identity: id, Local: name == caller.Root})
}

func (g *rig) certify(ca *pki.Authority, role pki.Role, name string) *tls.Certificate {
	g.t.Helper()
	key, err := pki.NewKey()
	g.must(err)
	id := pki.Identity{Role: role, Name: name}
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	g.must(err)
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// order describes a job. The zero value is a test.ping of alice that expires in an hour.
type order struct {
	id           call.JobID // The zero id stands for a new one.
	method, args string
	by           string
	to           string        // These machines are reached directly.
	behind       string        // These machines are reached through rack1.
	rules        string        // These are the rules of a rollout.
	age, in      time.Duration // It was issued so long ago, and starts so much later.
	timeout      time.Duration
	wait, stream bool
	fromParent   bool
}

func (g *rig) unfold(folded string) []string {
	g.t.Helper()
	names, err := target.Unfold(folded)
	g.must(err)
	return names
}

// request returns an order as its operator sends it.
func (g *rig) request(o order) *apipb.CallRequest {
	g.t.Helper()
	by, names := cmp.Or(o.by, "alice"), slices.Concat(g.unfold(o.to), g.unfold(o.behind))
	if g.operators[by] == nil {
		g.operators[by] = g.certify(g.Keys.Root, pki.Operator, by)
	}
	tree, err := call.NewNames(names)
	g.must(err)
	issued := time.Now().Add(-o.age).Truncate(time.Millisecond)
	salt, args := make([]byte, call.SaltSize), []byte(cmp.Or(o.args, "{}"))
	signed, err := call.Sign(&call.Order{
		Job: cmp.Or(o.id, call.NewJobID(issued)), Method: cmp.Or(o.method, "test.ping"),
		ArgsDigest: call.Digest(salt, args),
		IssuedAt:   issued, NotBefore: issued.Add(o.in), Expiry: issued.Add(time.Hour),
		Count: tree.Len(), Root: tree.Root(),
	}, g.operators[by].PrivateKey.(*ecdsa.PrivateKey), g.operators[by].Leaf.Raw)
	g.must(err)
	return &apipb.CallRequest{
		Order: signed.Order, Signature: signed.Signature, OperatorCert: signed.Cert, Args: args, Salt: salt,
		Names: target.Fold(names), TimeoutMs: uint64(o.timeout.Milliseconds()), Wait: o.wait, Stream: o.stream,
	}
}

// planOf returns the plan of an order, without the checks that an operator's request has to pass.
func (g *rig) planOf(o order) *job.Plan {
	g.t.Helper()
	msg := g.request(o)
	spec, err := job.SpecFromClient(msg)
	g.must(err)
	req := job.Request{Spec: spec, Operator: cmp.Or(o.by, "alice"), Whom: job.Whom{Names: g.unfold(msg.Names)}}
	if o.behind != "" || o.fromParent {
		req.Reach = &fleetpb.Branch{Name: g.Config.Name, Machines: o.to}
	}
	if o.behind != "" {
		req.Reach.Below = []*fleetpb.Branch{{Name: "rack1", Machines: o.behind}}
	}
	if o.fromParent {
		req.Part, req.Via = true, []string{"top"}
	}
	if o.rules != "" {
		rules, err := rollout.Parse(o.rules)
		g.must(err)
		req.Rollout, err = g.stagesOf(g.t.Context(), &rules, req.Names)
		g.must(err)
	}
	p, err := g.Methods.NewPlan(req)
	g.must(err)
	return p
}

func recordOf(p *job.Plan) *auditpb.Record {
	return &auditpb.Record{
		Actor: "operator/" + p.Operator, Action: "order", Subject: p.ID.String(),
		Order: &auditpb.Order{
			Order: p.Signed.Order, Signature: p.Signed.Signature, OperatorCert: p.Signed.Cert, Names: p.Folded(),
		},
	}
}

// start starts a job, and returns when its calls are sent.
func (g *rig) start(o order) *Running {
	g.t.Helper()
	return g.startLive(o, nil)
}

func (g *rig) startLive(o order, live chan<- *apipb.Output) *Running {
	g.t.Helper()
	p := g.planOf(o)
	r, err := g.Start(g.t.Context(), p, live, recordOf(p))
	g.must(err)
	g.t.Cleanup(r.WatcherLeft)
	synctest.Wait()
	return r
}

// add stores a job and puts it into the table, but leaves the sending of its calls to the test.
func (g *rig) add(o order) *Running {
	g.t.Helper()
	r := g.newRunning(g.t.Context(), g.stored(o), nil)
	g.Table.add(r)
	return r
}

// ended returns a stored result of one machine.
func ended(machine string, code call.Code) job.Group {
	return job.Group{Folded: machine, Count: 1, Code: code, Status: call.StatusOf(code), Took: []time.Duration{0}}
}

// stored writes a job as an earlier process would have left it. It is closed if each machine has a result.
func (g *rig) stored(o order, results ...job.Group) *job.Plan {
	g.t.Helper()
	p, ctx := g.planOf(o), g.t.Context()
	g.must(g.Storage.BeginJob(ctx, p, recordOf(p), audit.NewNote(p.Order.Method, ""), nil))
	counts := call.Counts{Targeted: len(p.Machines())}
	for i := range results {
		results[i].Number = i
		counts.Add(results[i].Status, results[i].Count)
	}
	if len(results) > 0 {
		g.must(g.Storage.KeepResults(ctx, p.ID, results, nil))
	}
	if counts.Done() == counts.Targeted {
		g.must(g.Storage.CloseJob(ctx, p.ID, job.End{Counts: counts}))
	}
	return p
}

// boot loads and starts the stored jobs.
func (g *rig) boot() {
	g.t.Helper()
	g.must(g.LoadOpen(g.t.Context()))
	g.ResumeAll()
	synctest.Wait()
}

func (g *rig) write(fn func(ctx context.Context, tx *store.Tx) error) {
	g.t.Helper()
	g.must(g.Storage.DB.Update(g.t.Context(), func(tx *store.Tx) error { return fn(g.t.Context(), tx) }))
}

func (g *rig) row(id call.JobID) store.Job {
	g.t.Helper()
	synctest.Wait()
	j, err := g.Storage.DB.Job(g.t.Context(), id)
	g.must(err)
	return j
}

// wantResult fails unless a machine's stored result has the code and contains the detail. It returns that result.
func (g *rig) wantResult(id call.JobID, machine string, code call.Code, detail string) job.Group {
	g.t.Helper()
	pass(600 * time.Millisecond) // Results are gathered for up to half a second.
	for res, err := range g.Storage.DB.Results(g.t.Context(), id, 0) {
		if g.must(err); !target.Contains(res.Folded, machine) {
			continue
		}
		if res.Code != code || !strings.Contains(res.Detail, detail) {
			g.t.Errorf("%s has the result %v, %q; want %v, %q", machine, res.Code, res.Detail, code, detail)
		}
		return res
	}
	g.t.Errorf("%s has no result; want %v, %q", machine, code, detail)
	return job.Group{}
}

func (g *rig) wantPending(r *Running, folded string) {
	g.t.Helper()
	synctest.Wait()
	if got := target.Fold(r.Run.Waiting(call.MaxMachines)); got != folded {
		g.t.Errorf("the job waits for %q; want %q", got, folded)
	}
}

// wantUnconfirmed fails unless just these machines have yet to confirm that they have stopped a job.
func (g *rig) wantUnconfirmed(id call.JobID, folded string) {
	g.t.Helper()
	synctest.Wait()
	var names []string
	for _, n := range g.stops.unconfirmed(func(st *stop, _ string) bool { return st.Job == id.String() }) {
		names = append(names, n.machines()...)
	}
	if got := target.Fold(names); got != folded {
		g.t.Errorf("the stop is not confirmed by %q; want %q", got, folded)
	}
}

// serve calls the handler of a streaming RPC, and passes its messages to send.
func serve[In, Out any](
	ctx context.Context, handler func(context.Context, *In, *connect.ServerStream[Out]) error,
	in *In, send func(*Out) error,
) (err error) {
	h := connect.NewServerStreamHandlerSimple("/test/Test",
		func(ctx context.Context, _ *In, out *connect.ServerStream[Out]) error {
			err = handler(ctx, in, out)
			return nil
		}, connect.WithInterceptors(diversion{send: func(m any) error { return send(m.(*Out)) }}))
	const emptyMessage = "\x00\x00\x00\x00\x00"
	req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/test/Test", strings.NewReader(emptyMessage))
	req.Header.Set("Content-Type", "application/connect+proto")
	h.ServeHTTP(httptest.NewRecorder(), req)
	return err
}

// diversion passes the messages of a stream to a function.
type diversion struct {
	connect.UnaryInterceptorFunc
	connect.StreamingHandlerConn
	send func(any) error
}

func (d diversion) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		d.StreamingHandlerConn = conn
		return next(ctx, d)
	}
}

func (d diversion) Send(m any) error { return d.send(m) }
