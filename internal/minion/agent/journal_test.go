package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/journal"
	"dominion/module"
)

// ledger has a method that changes its machine: how often each job ran is what
// survives every crash of the agent.
type ledger struct {
	mu    sync.Mutex
	lines map[call.JobID]int
	hold  chan struct{} // not nil: the method waits for it, or for its context
	begun chan call.JobID
}

func newLedger() *ledger {
	return &ledger{lines: make(map[call.JobID]int), begun: make(chan call.JobID, 2048)}
}

func (l *ledger) module() module.Module {
	type in struct {
		Say string `json:"say" doc:"what to answer"`
	}
	type out struct {
		Said string `json:"said" doc:"what was to be said"`
	}
	line := func(ctx context.Context, env *module.Env, in in) (out, error) {
		l.mu.Lock()
		l.lines[env.Job]++
		hold := l.hold
		l.mu.Unlock()
		l.begun <- env.Job
		if hold != nil {
			select {
			case <-hold:
			case <-ctx.Done():
				return out{}, ctx.Err()
			}
		}
		return out{Said: in.Say}, nil
	}
	return module.Module{Name: "ledger", Doc: "Writes lines.", Methods: []module.Method{
		module.Func("line", "Writes one.", module.Change, line, module.MethodOptions{}),
		module.Func("look", "Reads.", module.Read, line, module.MethodOptions{}),
	}}
}

func (l *ledger) count(job call.JobID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines[job]
}

// machine is web1 with its journal, through any number of crashes.
type machine struct {
	t      *testing.T
	f      *Fleet
	o      *Overlord
	ledger *ledger
	dir    string
	opt    journal.Options

	journal *journal.Journal
	agent   *Agent
	peer    *Peer
}

func newMachine(t *testing.T) *machine {
	f := NewFleet(t)
	m := &machine{t: t, f: f, o: NewOverlord(t, f).Listen(), ledger: newLedger(), dir: t.TempDir()}
	m.up()
	return m
}

// up starts the agent on what is in the directory, and opens a session.
func (m *machine) up() {
	m.t.Helper()
	m.journal = Must[*journal.Journal](m.t)(journal.Open(m.dir, m.opt))
	m.t.Cleanup(func() { m.journal.Close() })
	j := m.journal
	m.agent = newAgent(m.t, m.f, func(opt *Options) {
		opt.Journal = j
		opt.Table = Must[*module.Table](m.t)(module.NewTable(append(listModules(nil), testModule, m.ledger.module())))
	})
	m.connect()
}

func (m *machine) connect() {
	m.t.Helper()
	m.peer = Attach(m.t, m.agent, m.o)
}

// crash leaves the agent as it is, running methods included, and starts another
// on a copy of the files as they are at this moment.
func (m *machine) crash() {
	m.t.Helper()
	dir := m.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil {
		m.t.Fatal(err)
	}
	m.dir = dir
	m.peer.Session.Close(call.Internal, "the machine crashed")
	m.up()
}

// order makes a call of ledger.line.
func (m *machine) order() (call.JobID, *fleetpb.Call) {
	c := m.f.Call(m.t, Draft{Method: "ledger.line", Args: `{"say":"<hello> & \"you\""}`})
	return Must[*call.Order](m.t)(call.ParseOrder(c.Order)).Job, c
}

// ask is the overlord's question how far a job has come.
func (m *machine) ask(job call.JobID, cancel bool) session.JobResult {
	m.t.Helper()
	return askOf(m.t, m.peer, job, cancel)
}

func askOf(t *testing.T, p *Peer, job call.JobID, cancel bool) session.JobResult {
	t.Helper()
	args := Must[[]byte](t)(json.Marshal(session.JobArgs{Job: job.String(), Cancel: cancel}))
	var r session.JobResult
	if err := json.Unmarshal(Must[[]byte](t)(p.Own(session.MethodJob, args)), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

func (m *machine) wantAsk(job call.JobID, state session.JobState, code call.Code) session.JobResult {
	m.t.Helper()
	r := m.ask(job, false)
	if r.State != state || call.Code(r.Code) != code {
		m.t.Fatalf("asked for the job: %+v; want %s with %s", r, state, code)
	}
	return r
}

func TestCrashWhileAMethodRuns(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.ledger.hold = make(chan struct{})
	defer close(m.ledger.hold)
	job, c := m.order()
	m.peer.Start(c)
	<-m.ledger.begun
	m.wantAsk(job, session.JobRunning, 0)
	m.crash()
	m.peer.Told(job)
	r := m.wantAsk(job, session.JobFinished, call.Unknown)
	if !strings.Contains(r.Detail, "ledger.line") {
		t.Errorf("detail = %q; want the method", r.Detail)
	}
	WantCode(t, m.peer.Do(c), call.Repeated)
	m.crash() // it is as unknown as before
	m.wantAsk(job, session.JobFinished, call.Unknown)
	if n := m.ledger.count(job); n != 1 {
		t.Errorf("it ran %d times; want once", n)
	}
}

func TestCrashBeforeTheAnswerArrives(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.ledger.hold = make(chan struct{})
	job, c := m.order()
	m.peer.Start(c)
	<-m.ledger.begun
	m.peer.Session.Close(call.Internal, "gone")
	wait.Until(t, "the agent has noticed", func() bool { return m.agent.Done("dc1") == nil })
	close(m.ledger.hold)
	wait.Until(t, "the method has ended", func() bool { s, _, _ := m.journal.Find(job); return s == call.Finished })
	m.connect()
	m.peer.Told(job)
	first := m.wantAsk(job, session.JobFinished, call.OK)
	m.crash()
	m.peer.Told(job)
	second := m.wantAsk(job, session.JobFinished, call.OK)
	const want = `{"said":"\u003chello\u003e \u0026 \"you\""}`
	if string(first.Output) != want && string(first.Output) != `{"said":"<hello> & \"you\""}` || string(second.Output) != string(first.Output) ||
		first.TookUs == 0 || second.TookUs != first.TookUs {
		t.Errorf("results %+v and, after the crash, %+v; want the same", first, second)
	}
	WantCode(t, m.peer.Do(c), call.Repeated)
	// Once it is stored nobody is told of it any more.
	if err := m.peer.Session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_STORED, Jobs: [][]byte{job[:]}}); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the result is released", func() bool { return len(m.journal.Finished("dc1", 9)) == 0 })
	if n := m.ledger.count(job); n != 1 {
		t.Errorf("it ran %d times; want once", n)
	}
}

func TestResultGoesToTheNextSession(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	for _, method := range []string{"ledger.line", "ledger.look"} {
		m.ledger.hold = make(chan struct{})
		c := m.f.Call(t, Draft{Method: method})
		job := Must[*call.Order](t)(call.ParseOrder(c.Order)).Job
		m.peer.Start(c)
		<-m.ledger.begun
		m.connect() // replaces the session that brought the call
		m.wantAsk(job, session.JobRunning, 0)
		close(m.ledger.hold)
		m.peer.Told(job)
		m.wantAsk(job, session.JobFinished, call.OK)
	}
}

func TestWipedBetweenOrderAndRestart(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	job, c := m.order()
	WantCode(t, m.peer.Do(c), call.OK)
	_, late := m.order()
	before := m.journal.ID()
	<-time.After(2 * time.Millisecond) // births are told in milliseconds
	m.dir = t.TempDir()                // the disk is another
	m.peer.Session.Close(call.Internal, "re-installed")
	m.up()
	if string(m.journal.ID()) == string(before) {
		t.Error("the journal has the same id")
	}
	m.wantAsk(job, session.JobNone, 0)
	for _, c := range []*fleetpb.Call{c, late} {
		r := m.peer.Do(c)
		WantCode(t, r, call.OrderTooOld)
		if !strings.Contains(r.Detail, "send the order again") {
			t.Errorf("detail = %q; want the next step", r.Detail)
		}
	}
	if n := m.ledger.count(job); n != 1 {
		t.Errorf("it ran %d times; want once", n)
	}
	_, again := m.order()
	WantCode(t, m.peer.Do(again), call.OK)
	// What only reads is not refused for its age.
	WantCode(t, m.peer.Do(m.f.Call(t, Draft{Method: "ledger.look", Issued: time.Now().Add(-time.Minute)})), call.OK)
}

func TestBirth(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	birth := m.journal.Birth()
	if d := time.Since(birth); d < 0 || d > time.Minute {
		t.Fatalf("birth = %s", birth)
	}
	// It is shown, and what a later overlord says does not count.
	m.o.Hello = func(theirs, h *fleetpb.Hello) {
		if theirs.JournalBirthMs != birth.UnixMilli() || string(theirs.JournalId) != string(m.journal.ID()) {
			t.Errorf("HELLO tells birth %d of journal %x", theirs.JournalBirthMs, theirs.JournalId)
		}
		h.JournalBirthMs = 1
	}
	m.crash()
	if got := m.journal.Birth(); !got.Equal(birth) {
		t.Errorf("birth = %s; want the first, %s", got, birth)
	}
}

func TestBirthThatIsNotBelieved(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{-time.Hour, time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			f := NewFleet(t)
			o := NewOverlord(t, f).Listen()
			m := &machine{t: t, f: f, o: o, ledger: newLedger(), dir: t.TempDir()}
			o.Hello = func(_, h *fleetpb.Hello) { h.JournalBirthMs = time.Now().Add(off).UnixMilli() }
			m.up()
			_, c := m.order()
			WantCode(t, m.peer.Do(c), call.Unavailable)
			WantCode(t, m.peer.Do(f.Call(t, Draft{Method: "ledger.look"})), call.OK)
			o.Hello = nil
			m.connect()
			_, c = m.order()
			WantCode(t, m.peer.Do(c), call.OK)
		})
	}
}

func TestCancelByAsking(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.ledger.hold = make(chan struct{})
	defer close(m.ledger.hold)
	m.agent.workers.running = 1
	runs, c := m.order()
	answer := m.peer.Start(c)
	<-m.ledger.begun
	waits, c := m.order()
	m.peer.Start(c)
	wait.Until(t, "the second call waits", func() bool { return m.agent.workers.find(waits) != nil })
	m.connect() // the machine was away
	if r := m.ask(waits, true); r.State != session.JobFinished || call.Code(r.Code) != call.Cancelled {
		t.Errorf("what waits: %+v; want finished, cancelled", r)
	}
	m.ask(runs, true)
	wait.Until(t, "what runs has ended", func() bool { return m.ask(runs, false).State == session.JobFinished })
	m.wantAsk(runs, session.JobFinished, call.Cancelled)
	<-answer.Losses
	if m.ledger.count(waits) != 0 || m.ledger.count(runs) != 1 {
		t.Errorf("ran %d and %d times; want once and never", m.ledger.count(runs), m.ledger.count(waits))
	}
	if r := m.ask(call.NewJobID(time.Now()), true); r.State != session.JobNone {
		t.Errorf("a job that nobody sent: %+v; want none", r)
	}
}

func TestOnlyTheSenderMayAsk(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	job, c := m.order()
	WantCode(t, m.peer.Do(c), call.OK)
	other := NewOverlord(t, m.f)
	other.Cert = m.f.Leaf(t, m.f.Root, pki.Identity{Role: pki.Overlord, Name: "dc2"}, m.f.Root.Cert)
	other.Fleet = m.f
	m.agent.AddOverlord("dc2")
	addr := ListenFor(t, m.f, m.agent)
	if err := other.Dial(addr); err != nil {
		t.Fatal(err)
	}
	p := other.Peer()
	if r := askOf(t, p, job, true); r.State != session.JobNone {
		t.Errorf("another overlord is told %+v; want none", r)
	}
	if err := p.Session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_STORED, Jobs: [][]byte{job[:]}}); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Own(session.MethodCheckpoint, []byte(`{}`)); err != nil { // the ACK was read before it
		t.Fatal(err)
	}
	if got := m.journal.Finished("dc1", 9); len(got) != 1 {
		t.Errorf("another overlord's ACK released the result: %v", got)
	}
	// Who brings the same order, whole, may ask what became of it; the result stays for the first.
	forged := proto.CloneOf(c)
	forged.Args = []byte(`{"say":"x"}`)
	WantCode(t, p.Do(forged), call.BadOrder)
	if r := askOf(t, p, job, false); r.State != session.JobNone {
		t.Errorf("after a forged order another overlord is told %+v; want none", r)
	}
	WantCode(t, p.Do(c), call.Repeated)
	if r := askOf(t, p, job, false); r.State != session.JobFinished {
		t.Errorf("who brought the same order is told %+v; want the result", r)
	}
	if err := p.Session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_STORED, Jobs: [][]byte{job[:]}}); err != nil {
		t.Fatal(err)
	}
	if r := askOf(t, p, job, false); r.State != session.JobFinished || len(m.journal.Finished("dc1", 9)) != 1 {
		t.Errorf("the second overlord's ACK released the result: %+v", r)
	}
	if n := m.ledger.count(job); n != 1 {
		t.Errorf("it ran %d times; want once", n)
	}
	// One that shares the store is as good as the sender.
	m.o.Hello = func(_, h *fleetpb.Hello) { h.Sharers = []*fleetpb.OverlordName{{Name: "dc2"}} }
	m.connect()
	if r := askOf(t, p, job, false); r.State != session.JobFinished {
		t.Errorf("one that shares the store is told %+v; want the result", r)
	}
}

func TestBadJobQuestions(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	for _, args := range []string{"", "[", `{}`, `{"job":"x"}`, fmt.Sprintf(`{"job":%q}`, strings.Repeat("0", 36))} {
		_, err := m.peer.Own(session.MethodJob, []byte(args))
		if c := call.CodeOf(err); c != call.Invalid && err != nil {
			t.Errorf("%s: %v; want invalid", args, err)
		}
	}
}
