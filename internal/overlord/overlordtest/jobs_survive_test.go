package overlordtest_test

import (
	"crypto/tls"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// remembers is a minion that keeps a journal, as the test says.
type remembers struct {
	t    *testing.T
	name string

	mu      sync.Mutex
	session *session.Session
	birth   int64 // as it was told
	ids     map[string]uint64
	state   map[string]session.JobResult
	quiet   bool // takes calls and does not answer
	refuse  call.Code
	calls   int
	asked   []session.JobArgs
	stored  []string
	over    chan error
}

func newRemembers(t *testing.T, name string) *remembers {
	return &remembers{t: t, name: name, ids: make(map[string]uint64), state: make(map[string]session.JobResult)}
}

// Call implements session.Handler.
func (m *remembers) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.Method == session.MethodJob {
		var args session.JobArgs
		if err := json.Unmarshal(c.Args, &args); err != nil {
			m.t.Error(err)
		}
		m.asked = append(m.asked, args)
		r, ok := m.state[args.Job]
		if !ok {
			r.State = session.JobNone
		}
		if args.Cancel && r.State == session.JobRunning {
			r = session.JobResult{State: session.JobFinished, Code: uint32(call.Cancelled)}
		}
		b, err := json.Marshal(r)
		if err != nil {
			m.t.Error(err)
		}
		go s.Reply(id, &fleetpb.Result{Output: b})
		return
	}
	if strings.HasPrefix(c.Method, "session.") {
		_ = s.Reply(id, &fleetpb.Result{Output: []byte("{}")})
		return
	}
	o, err := call.ParseOrder(c.Order)
	if err != nil {
		m.t.Error(err)
		return
	}
	m.calls++
	if m.refuse != 0 {
		_ = s.Reply(id, &fleetpb.Result{Code: uint32(m.refuse), Detail: "for now"})
		return
	}
	job := o.Job.String()
	m.ids[job] = id
	m.state[job] = session.JobResult{State: session.JobRunning}
	if !m.quiet {
		m.state[job] = session.JobResult{State: session.JobFinished, Output: []byte(`{"ok":true}`)}
		_ = s.Reply(id, &fleetpb.Result{Output: []byte(`{"ok":true}`)})
	}
}

// Cancel implements session.Handler.
func (m *remembers) Cancel(*session.Session, uint64) {}

// Ack implements session.Handler.
func (m *remembers) Ack(_ *session.Session, _ uint64, a *fleetpb.Ack) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, j := range a.Jobs {
		m.stored = append(m.stored, call.JobID(j).String())
	}
}

// Open implements session.Handler.
func (m *remembers) Open(*session.Session, *session.Stream) {}

// Closed implements session.Handler.
func (m *remembers) Closed(*session.Session, error) {}

// connect gives m a session; one that it has ends.
func (m *remembers) connect(f *fleettest.Fleet) {
	m.t.Helper()
	m.leave()
	root, issuing := overlordtest.ReadAuthority(m.t, f, "root"), overlordtest.ReadAuthority(m.t, f, "issuing")
	cert := overlordtest.Mint(m.t, issuing, root, "dominion://minion/"+m.name)
	conn, err := session.Dial(m.t.Context(), f.Address, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return &cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}))
	if err != nil {
		m.t.Fatal(err)
	}
	ready := make(chan struct{})
	s, err := session.New(conn, &session.Options{
		Handler: m, Ready: func(*session.Session) { close(ready) }, Heartbeat: nil,
		Hello: func(_ *session.Session, peer *fleetpb.Hello) (*fleetpb.Hello, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			if peer != nil {
				m.birth = peer.JournalBirthMs
			}
			return sessiontest.AddFeatures(&fleetpb.Hello{JournalId: make([]byte, 16), JournalBirthMs: m.birth}), nil
		},
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.session, m.over = s, make(chan error, 1)
	go func() { m.over <- s.Serve(m.t.Context()) }()
	select {
	case <-ready:
	case err := <-m.over:
		m.t.Fatal(err)
	case <-time.After(wait.Patience):
		m.t.Fatal("no session")
	}
}

// leave ends m's session.
func (m *remembers) leave() {
	if m.session != nil {
		m.session.Close(call.OK, "it leaves")
		<-m.over
		m.session = nil
	}
}

// look reads what the session's goroutines write.
func (m *remembers) look(ok func() bool) func() bool {
	return func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return ok()
	}
}

// An order that expired long ago may have been carried out, and forgotten since.
func TestOrderOfThePast(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	for age, want := range map[time.Duration]call.Code{time.Hour: call.OK, time.Hour + 2*call.Tolerance: call.Expired} {
		_, req := overlordtest.Order{Method: "test.ping", Machines: []string{"m01"}, Age: age}.Request(t, f)
		s, err := overlordtest.FleetClient(f, overlordtest.Operator(t, f, "alice")).Call(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		s.Receive()
		if got := overlordtest.CodeOf(s.Err()); got != want {
			t.Errorf("an order of %s ago: %v; want %s", age, got, want)
		}
		s.Close()
	}
}

// follow watches a job to its end and gives its groups.
func follow(t *testing.T, f *fleettest.Fleet, job string, seen uint64, now bool) (groups []*apipb.ResultGroup, last *apipb.CallEvent) {
	t.Helper()
	s, err := f.Conn.Fleet.Watch(t.Context(), &apipb.WatchRequest{Job: job, Seen: seen, Now: now})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for s.Receive() {
		if g := s.Msg().GetResults(); g != nil {
			groups = append(groups, g)
		}
		last = s.Msg()
	}
	if s.Err() != nil {
		t.Fatalf("watch %s: %v", job, s.Err())
	}
	return groups, last
}

func jobOf(t *testing.T, f *fleettest.Fleet, id string) *apipb.Job {
	t.Helper()
	res, err := f.Conn.Fleet.Jobs(t.Context(), &apipb.JobsRequest{Job: id})
	if err != nil {
		t.Fatal(err)
	}
	return res.Jobs[0]
}

// hasty is an overlord that does not wait for calls when it stops.
func hasty(t *testing.T) *fleettest.Fleet {
	cfg := fleettest.Config()
	cfg.Grace = settings.Duration(20 * time.Millisecond)
	return fleettest.Start(t, cfg)
}

// An overlord that comes back asks for what its machines did meanwhile, however
// large, and what was withdrawn stays so.
func TestJobsGoOn(t *testing.T) {
	t.Parallel()
	f := hasty(t)
	a, b, c := newRemembers(t, "m1"), newRemembers(t, "m2"), newRemembers(t, "m3")
	all := []*remembers{a, b, c}
	for _, m := range all {
		m.quiet = m != a
		m.connect(f)
		if m.birth == 0 {
			t.Errorf("%s is not told when its journal began", m.name)
		}
	}
	f.Await(3)
	job := overlordtest.Order{Method: "command.run", Args: `{"argv":["x"]}`, Machines: []string{"m1", "m2", "m3"}, Timeout: time.Hour}.Start(t, f)
	withdrawn := overlordtest.Order{Method: "command.run", Args: `{"argv":["x"]}`, Machines: []string{"m2", "m3"}, Timeout: time.Hour, Wait: true}.Start(t, f)
	f.Until("the calls are with the machines", func() bool {
		return b.look(func() bool { return b.calls == 2 })() && c.look(func() bool { return c.calls == 2 })() && jobOf(t, f, job).Counts.Answered == 1
	})
	c.leave()
	groups, last := follow(t, f, job, 0, true)
	if len(groups) != 1 || groups[0].Names != "m1" || last.GetProgress().GetWaiting() != "m[2,3]" {
		t.Errorf("in the middle: groups %v, then %v", groups, last)
	}
	b.leave()
	f.Until("m2 is away", func() bool { return f.Connected() == 1 })
	if _, err := f.Conn.Fleet.Cancel(t.Context(), &apipb.CancelRequest{Job: withdrawn}); err != nil {
		t.Fatal(err)
	}
	f.Down()
	a.leave()
	large := `{"text":"` + strings.Repeat("x", 900_000) + `"}`
	b.state[job] = session.JobResult{State: session.JobFinished, Output: json.RawMessage(large), TookUs: 1500}
	delete(c.state, job)
	delete(c.state, withdrawn)
	f.Up()
	if j := jobOf(t, f, job); j.ClosedMs != 0 || j.Counts.Answered != 1 || j.Waiting != "m[2,3]" || j.Bare {
		t.Errorf("after the restart the job is %v", j)
	}
	c.quiet = false
	for _, m := range all {
		m.connect(f)
	}
	groups, last = follow(t, f, job, 0, false)
	if got := last.GetClosed().GetCounts().GetAnswered(); got != 3 {
		t.Errorf("%d machines answered; want all 3", got)
	}
	if i := slices.IndexFunc(groups, func(g *apipb.ResultGroup) bool { return g.Names == "m2" }); i < 0 || string(groups[i].Output) != large || groups[i].TookUs[0] != 1500 {
		t.Errorf("m2's result is not the one it kept: group %d", i)
	}
	if rest, _ := follow(t, f, job, 1, false); len(rest) != len(groups)-1 {
		t.Errorf("of %d groups %d are left when one was seen", len(groups), len(rest))
	}
	if a.calls != 1 || b.calls != 2 || c.calls != 3 {
		t.Errorf("the machines were sent %d, %d and %d calls; want 1, 2 and, as m3 had lost them, 3", a.calls, b.calls, c.calls)
	}
	_, last = follow(t, f, withdrawn, 0, false)
	if got := last.GetClosed().GetCounts(); got.GetSkipped() != 2 {
		t.Errorf("the job that was withdrawn: %v", got)
	}
	for _, m := range []*remembers{b, c} {
		for _, q := range m.asked {
			if q.Cancel != (q.Job == withdrawn) {
				t.Errorf("%s was asked %+v", m.name, q)
			}
		}
	}
	f.Until("no job is left", func() bool { return jobOf(t, f, withdrawn).ClosedMs != 0 && jobOf(t, f, job).ClosedMs != 0 })
	f.Down()
	f.Up()
	again, closed := follow(t, f, job, 0, false)
	if len(again) != len(groups) || closed.GetClosed().GetCounts().GetAnswered() != 3 {
		t.Errorf("from the store: %d groups, then %v", len(again), closed)
	}
}

// What a machine says it has finished is asked for, or need not be kept.
func TestFinishedIsAskedFor(t *testing.T) {
	t.Parallel()
	f := hasty(t)
	m := newRemembers(t, "m1")
	m.quiet = true
	m.connect(f)
	f.Await(1)
	job := overlordtest.Order{Method: "test.ping", Machines: []string{"m1"}, Timeout: time.Hour}.Start(t, f)
	f.Until("it has the call", m.look(func() bool { return m.calls == 1 }))
	stranger := call.NewJobID(time.Now())
	id, err := call.ParseJobID(job)
	if err != nil {
		t.Fatal(err)
	}
	m.mu.Lock()
	m.state[job] = session.JobResult{State: session.JobFinished, Code: uint32(call.Failed), Detail: "broken"}
	m.mu.Unlock()
	finished := &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: [][]byte{id[:], stranger[:], {1, 2, 3}}}
	if err := m.session.Ack(0, finished); err != nil {
		t.Fatal(err)
	}
	groups, _ := follow(t, f, job, 0, false)
	if len(groups) != 1 || groups[0].Detail != "broken" {
		t.Errorf("its groups are %v", groups)
	}
	// A thousand that wait are acknowledged without the heartbeat.
	for range 4 {
		jobs := make([][]byte, 300)
		for i := range jobs {
			j := call.NewJobID(time.Now())
			jobs[i] = j[:]
		}
		if err := m.session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: jobs}); err != nil {
			t.Fatal(err)
		}
	}
	f.Until("both are acknowledged", m.look(func() bool {
		return slices.Contains(m.stored, job) && slices.Contains(m.stored, stranger.String())
	}))
}

// With wait a machine that is away gets its call when it comes; a busy one, later.
func TestWaitingCalls(t *testing.T) {
	t.Parallel()
	f := hasty(t)
	for _, name := range []string{"m1", "m2"} {
		m := newRemembers(t, name)
		m.connect(f) // it is known from now on
		f.Await(1)
		m.leave()
		f.Await(0)
	}
	away := overlordtest.Order{Method: "test.ping", Machines: []string{"m1", "m2"}, Timeout: time.Minute}.Start(t, f)
	groups, _ := follow(t, f, away, 0, false)
	absent := 0
	for _, g := range groups { // The reason names the minute of leaving, so there may be two groups.
		if call.Code(g.Code) == call.NoSession {
			absent += int(g.Count)
		}
	}
	if absent != 2 {
		t.Errorf("without waiting: %v", groups)
	}
	job := overlordtest.Order{Method: "test.ping", Machines: []string{"m1", "m2"}, Timeout: time.Minute, Wait: true}.Start(t, f)
	m := newRemembers(t, "m1")
	m.connect(f)
	f.Until("m1 has answered", func() bool { return jobOf(t, f, job).Counts.Answered == 1 })
	if j := jobOf(t, f, job); !j.Wait || j.Waiting != "m2" || j.TimeoutMs != 60_000 || !j.Bare || j.Operator != "alice" || j.Target != "as written" {
		t.Errorf("the job is %v", j)
	}
	began := time.Now()
	f.Down()
	wait.Promise(t, "the overlord stops while a job waits", time.Since(began), 10*time.Second)
	m.leave()
	f.Up()
	list, err := f.Conn.Fleet.Jobs(t.Context(), &apipb.JobsRequest{Open: true, Operator: "alice"})
	if err != nil || len(list.Jobs) != 1 || list.Jobs[0].Job != job {
		t.Errorf("open jobs: %v, %v", list, err)
	}
	n := newRemembers(t, "m2")
	n.birth = time.Now().Add(-time.Hour).UnixMilli()
	n.refuse = call.Busy
	n.connect(f)
	f.Until("it has refused", n.look(func() bool { return n.calls == 1 }))
	n.mu.Lock()
	n.refuse = 0
	n.mu.Unlock()
	_, last := follow(t, f, job, 0, false)
	if got := last.GetClosed().GetCounts().GetAnswered(); got != 2 {
		t.Errorf("at last: %v", last)
	}
}

// A method that destroys, or changes many machines, wants the count confirmed.
func TestGuard(t *testing.T) {
	t.Parallel()
	cfg := fleettest.Config()
	cfg.Guard = 2
	f := fleettest.Start(t, cfg)
	for _, tt := range []struct {
		name string
		g    overlordtest.Order
		want call.Code
	}{
		{"reads many", overlordtest.Order{Method: "test.ping", Machines: []string{"m1", "m2", "m3"}}, call.OK},
		{"changes few", overlordtest.Order{Method: "command.run", Args: `{"argv":["x"]}`, Machines: []string{"m1", "m2"}}, call.OK},
		{"changes many", overlordtest.Order{Method: "command.run", Args: `{"argv":["x"]}`, Machines: []string{"m1", "m2", "m3"}}, call.Unconfirmed},
		{"changes many, confirmed", overlordtest.Order{Method: "command.run", Args: `{"argv":["x"]}`, Machines: []string{"m1", "m2", "m3"}, Confirmed: 3}, call.OK},
	} {
		_, req := tt.g.Request(t, f)
		s, err := overlordtest.FleetClient(f, overlordtest.Operator(t, f, "alice")).Call(t.Context(), req)
		if err == nil {
			for s.Receive() {
			}
			err = s.Err()
			s.Close()
		}
		if got := overlordtest.CodeOf(err); err != nil && got != tt.want || err == nil && tt.want != call.OK {
			t.Errorf("%s: %v; want %v", tt.name, err, tt.want)
		}
	}
	denied := 0
	for _, rec := range overlordtest.AuditRecords(t, f.Conn) {
		if rec.Action == "denied" && strings.Contains(rec.Detail, "needs confirmation") {
			denied++
		}
	}
	if denied != 1 {
		t.Errorf("%d denials are on the audit log; want 1", denied)
	}
	res, err := f.Conn.Fleet.Resolve(t.Context(), &apipb.ResolveRequest{Target: "*"})
	if err != nil || res.Guard != 2 {
		t.Errorf("Resolve = %v, %v; want it to tell the guard", res, err)
	}
}

func TestUnknownJob(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	for _, tt := range []struct {
		job  string
		want call.Code
	}{{call.NewJobID(time.Now()).String(), call.NotFound}, {"x", call.Invalid}} {
		s, err := f.Conn.Fleet.Watch(t.Context(), &apipb.WatchRequest{Job: tt.job})
		if err == nil {
			s.Receive()
			err = s.Err()
			s.Close()
		}
		_, jerr := f.Conn.Fleet.Jobs(t.Context(), &apipb.JobsRequest{Job: tt.job})
		_, cerr := f.Conn.Fleet.Cancel(t.Context(), &apipb.CancelRequest{Job: tt.job})
		for what, err := range map[string]error{"Watch": err, "Jobs": jerr, "Cancel": cerr} {
			if got := overlordtest.CodeOf(err); got != tt.want {
				t.Errorf("%s of %s = %v; want %v", what, tt.job, err, tt.want)
			}
		}
	}
}
