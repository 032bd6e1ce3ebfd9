package agent

import (
	"context"
	"crypto/tls"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/module"
)

func TestVerifierRefusesBeforeAJobIsClaimed(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a, bob := newAgent(t, f, nil), f.Operator(t, "bob")
	a.SetPolicy(Must[*policy.Policy](t)(policy.Parse([]byte("- {operators: '*', methods: test.echo, targets: '*'}"))))
	Must[uint64](t)(a.TakeRevocations(f.Revoking(t, 1, bob.Cert)))
	verify := func(d Draft) (verdict, error) { return a.verifier.verify(f.Call(t, d), sessionView{}, time.Now()) }
	for says, d := range map[string]Draft{
		"was revoked":                {Method: "test.echo", By: bob},
		"certificate not trusted":    {Method: "test.echo", By: NewFleet(t).Alice},
		"policy does not let":        {Method: "test.ping"},
		call.Invalid.String() + ": ": {Method: "test.echo", Args: `{"x":1}`},
	} {
		_, err := verify(d)
		WantError(t, err, says)
	}
	_, err := a.verifier.verify(new(fleetpb.Call), sessionView{}, time.Now())
	WantError(t, err, call.ErrOrder.Error())
	// A method that only reads needs no birth of the journal.
	d, err := verify(Draft{Method: "test.echo", Args: `{"text":"marco"}`})
	if err != nil || !strings.Contains(d.line, "marco") {
		t.Errorf("verify = %v with the line %q", err, d.line)
	}
	first := Must[*operator](t)(a.verifier.operator(bob.Cert.Raw))
	if first != Must[*operator](t)(a.verifier.operator(bob.Cert.Raw)) {
		t.Error("a certificate is verified for each call")
	}
}

func TestMemoryForgetsOnlyJobsThatAreOver(t *testing.T) {
	t.Parallel()
	var b memoryStates
	receive := func(life time.Duration, finish bool) call.JobID {
		job := call.NewJobID(bookNow)
		if WantNil(t, b.Receive(job, bookNow.Add(life), "dc1", "test.ping", bookNow)); finish {
			WantNil(t, b.Finish(job, new(fleetpb.Result)))
		}
		return job
	}
	known := func(job call.JobID, at time.Duration) bool {
		return call.CodeOf(b.Check(job, bookNow.Add(24*time.Hour), bookNow.Add(at))) == call.Repeated
	}
	long, short, running := receive(time.Hour, true), receive(time.Minute, true), receive(time.Minute, false)
	if at := 30 * time.Minute; known(short, at) || !known(long, at) || !known(running, at) {
		t.Error("want only the short job forgotten")
	}
	if at := 2 * time.Hour; known(long, at) || !known(running, at) {
		t.Error("want only the running job remembered")
	}
	b.Withdraw(running)
	if WantNil(t, b.Finish(running, new(fleetpb.Result))); known(running, 2*time.Hour) {
		t.Error("a job that was withdrawn cannot come again")
	}
}

func TestStoredResultsTakeNoMemory(t *testing.T) {
	t.Parallel()
	var b memoryStates
	finish := func() call.JobID {
		job := call.NewJobID(bookNow)
		WantNil(t, b.Receive(job, bookNow.Add(time.Hour), "dc1", "test.ping", bookNow))
		WantNil(t, b.Finish(job, new(fleetpb.Result)))
		return job
	}
	waits := finish()
	for range 100 {
		b.Release(finish())
	}
	if len(b.order) > 25 {
		t.Errorf("%d jobs are listed for one result", len(b.order))
	}
	if b.Release(waits); b.results != nil || b.order != nil {
		t.Error("an idle agent holds memory for results")
	}
}

func TestDrainReturnsWhenTheLastCallEndsAndTakesNoMore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, g := NewFleet(t), NewGate()
		a := newAgent(t, f, gated(t, g, nil))
		answer := Piped(t, a, NewOverlord(t, f)).Start(f.Call(t, Draft{Method: "gate.wait"}))
		<-g.Begun
		time.AfterFunc(time.Second, func() { close(g.Open) })
		began := time.Now()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if a.Drain(ctx); time.Since(began) != time.Second {
			t.Errorf("Drain took %s", time.Since(began))
		}
		WantCode(t, answer.Wait(), call.OK)
		WantErrorCode(t, a.workers.room("alice"), call.Unavailable)
	})
}

// watcher is an overlord that passes on what a machine says about a running call.
type watcher struct {
	*Overlord
	states chan fleetpb.Ack_State
}

func (w watcher) Ack(_ *session.Session, _ uint64, a *fleetpb.Ack) { w.states <- a.State }

func TestOverlordHearsThatACallIsEndingAtItsTimeout(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a, o := newAgent(t, f, gated(t, g, nil)), watcher{NewOverlord(t, f), make(chan fleetpb.Ack_State, 8)}
	conn := Must[*tls.Conn](t)(session.Dial(t.Context(), ListenFor(t, f, a), session.ClientTLS(o.TLS())))
	opt := &session.Options{Answer: true, Hello: o.Greet, Ready: o.Ready, Handler: o}
	s := Must[*session.Session](t)(session.New(conn, opt))
	Background(t, func(ctx context.Context) { _ = s.Serve(ctx) })
	c := o.Peer().Start(f.Call(t, Draft{Method: "gate.wait", Args: `{"stubborn":true}`, Timeout: time.Millisecond}))
	for <-o.states != fleetpb.Ack_ENDING {
	}
	close(g.Open)
	c.Wait()
}

func TestLiveOutputEndsWithItsCallAndNeverFailsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := NewFleet(t)
		a := newAgent(t, f, nil)
		p := Piped(t, a, NewOverlord(t, f))
		c := p.Start(f.Call(t, Draft{Method: "probe.talk", Args: `{"bytes":3}`, Stream: true}))
		WantCode(t, c.Wait(), call.OK)
		if got := c.Stream("stderr"); string(got) != "done" {
			t.Errorf("stderr = %q", got)
		}
		w := &Work{link: a.FindLink("dc1")}
		p.Session.Close(call.Unavailable, "restart")
		Pass(0)
		broken := new(brokenStream)
		for _, l := range []*liveWriter{{ctx: t.Context(), w: w}, {st: broken}} {
			for range 2 {
				if n, err := l.Write([]byte("lost")); n != 4 || err != nil {
					t.Errorf("Write = %d, %v", n, err)
				}
			}
			l.close()
		}
		if broken.writes != 1 || !broken.closed {
			t.Errorf("stream %+v; want it closed, and no output after a gap", broken)
		}
	})
}

type brokenStream struct {
	writes int
	closed bool
}

func (s *brokenStream) Write([]byte) (int, error) { s.writes++; return 0, ErrFault }
func (s *brokenStream) Close() error              { s.closed = true; return nil }

func TestErrorWithoutACodeIsInternal(t *testing.T) {
	t.Parallel()
	m, _ := sharedTable(t).Lookup("test.ping")
	WantErrorCode(t, hideArguments(m, nil, []byte("{}"), ErrFault), call.Internal)
}

func TestTroubleWithTheOwnLogIsLoggedOnce(t *testing.T) {
	t.Parallel()
	disk := new(FullDisk)
	a, log := loggedAgent(t, NewFleet(t), func(o *Options) { o.Own = disk })
	for range 2 {
		WantNil(t, a.own.ran(new(auditpb.MinionRecord)))
	}
	a.FlushRecords()
	disk.Set(true)
	a.FlushRecords()
	for _, text := range []string{"refusing calls until", "completed calls; they are lost", "is writable again"} {
		log.Want(t, text, 1)
	}
}

func TestResultThatTheJournalLosesIsStillSent(t *testing.T) {
	t.Parallel()
	f, l, dir := NewFleet(t), newLedger(), t.TempDir()
	PutFolder(t, dir+"/labels")
	j := openJournal(t, dir)
	a, log := loggedAgent(t, f, func(o *Options) {
		o.Journal, o.Table = j, Must[*module.Table](t)(module.NewTable([]module.Module{l.module()}))
	})
	l.hold = make(chan struct{})
	p := Piped(t, a, NewOverlord(t, f))
	answer := p.Start(f.Call(t, Draft{Method: "ledger.line"}))
	<-l.begun
	WantNil(t, j.Close())
	close(l.hold)
	WantCode(t, answer.Wait(), call.OK)
	log.Want(t, "would be lost in a crash", 1)
	log.Want(t, "cannot save the result to disk", 1)
}

func TestRecordOfALostJobVouchesOnlyForAResultWithANote(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		method string
		code   call.Code
	}{{"phoenix.burn", call.OK}, {"phoenix.never", call.Unknown}, {"removed.method", call.Unknown}} {
		dir, own := t.TempDir(), new(counting)
		job := LoseJob(t, dir, tt.method)
		x, j := &phoenix{kept: ErrFault}, openJournal(t, dir)
		notes := ToJSON(t, map[string]note{job.String(): {Operator: "alice", Digest: digest(1)}})
		_, log := loggedAgent(t, NewFleet(t), func(o *Options) {
			o.Journal, o.Own, o.save, o.saved = j, own, x.save, map[string][]byte{fileLater.Name: notes}
			o.Table = Must[*module.Table](t)(module.NewTable([]module.Module{x.module()}))
		})
		if r := own.records[0]; call.Code(r.Code) != tt.code || (r.OutputSha256 != nil) != (tt.code == call.OK) {
			t.Errorf("%s: record %v; want %s", tt.method, r, tt.code)
		}
		log.Want(t, "cannot remove the saved state of finished calls", 1)
	}
	dir := t.TempDir()
	LoseJob(t, dir, "test.touch")
	j := openJournal(t, dir)
	WantNil(t, j.Close())
	_, log := loggedAgent(t, NewFleet(t), func(o *Options) { o.Journal = j })
	log.Want(t, "cannot save the outcome of an interrupted job", 1)
}

func TestNotesAreBoundedAndKeptOnlyOnDisk(t *testing.T) {
	t.Parallel()
	x, j := &phoenix{saved: map[string][]byte{}}, openJournal(t, t.TempDir())
	a, log := loggedAgent(t, NewFleet(t), func(o *Options) { o.Journal, o.save = j, x.save })
	burn, _ := Must[*module.Table](t)(module.NewTable([]module.Module{x.module()})).Lookup("phoenix.burn")
	w := &Work{states: &a.states.memory, verdict: verdict{method: burn, order: new(call.Order)}}
	if a.keeper(w) != nil {
		t.Error("a call that is only in memory may keep a note")
	}
	w.states = j
	keep := func(job byte) error {
		w.verdict.order.Job = call.JobID{job}
		return a.keeper(w)(nil)
	}
	x.kept = ErrFault
	WantErrorCode(t, keep(100), call.Failed)
	x.kept = nil
	for job := range byte(maxNotes) {
		WantNil(t, keep(job))
	}
	WantErrorCode(t, keep(maxNotes), call.Busy)
	a.later.notes["one more"] = note{}
	WantError(t, new(later).restore(savedFiles{fileLater.Name: ToJSON(t, a.later.notes)}), "the limit is 16")
	x.kept = ErrFault
	a.dropNote(call.JobID{1})
	log.Want(t, "cannot remove the saved state of a finished call", 1)
}

func TestTunnelsLeaveAPlaceForTerminals(t *testing.T) {
	t.Parallel()
	a := &Agent{streams: streams{max: 2}}
	open := func(method string) error {
		_, err := a.streams.add(&Work{verdict: verdict{order: &call.Order{Method: method}}}, 8)
		return err
	}
	WantNil(t, open(stream.MethodTunnel))
	WantErrorCode(t, open(stream.MethodTunnel), call.Busy)
	WantNil(t, open(stream.MethodTerminal))
	if a.QuietLimit() != streamQuietLimit {
		t.Error("a renewal would cut the open streams soon")
	}
}

func TestTerminalFailsWithoutItsStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := &terminalTest{t: t, f: NewFleet(t), mark: t.TempDir() + "/ran"}
		x.agent = newAgent(t, x.f, func(o *Options) {
			serve := func(ctx context.Context, env *module.Env, to stream.Target) error {
				return x.agent.ServeStream(ctx, env, to)
			}
			o.Table = Must[*module.Table](t)(module.NewTable(listModules(serve)))
		})
		cert, noCert := x.f.Minion(t, "web1"), ErrFault
		x.agent.streams.max = 1
		x.agent.streams.certificate = func(string) (*tls.Certificate, error) { return &cert, noCert }
		p := Piped(t, x.agent, NewOverlord(t, x.f))
		fails := func(c *Pending, says string) {
			t.Helper()
			if r := c.Wait(); r.Code == 0 || !strings.Contains(r.Detail, says) {
				t.Errorf("result = %v; want %q", r, says)
			}
			Pass(0)
		}
		fails(p.Start(x.order(Draft{})), ErrFault.Error())
		noCert = nil
		fails(p.Start(x.order(Draft{})), "did not connect within")

		for _, says := range []string{"did not open its half", "the stream was interrupted: the operator left"} {
			job := call.NewJobID(time.Now())
			c := p.Start(x.order(Draft{Job: job}))
			args := session.AttachArgs{Job: job.String(), Window: session.MaxWindow}
			if Pass(0); strings.HasPrefix(says, "did not") {
				p.Start(&fleetpb.Call{Method: session.MethodAttach, Args: ToJSON(t, args)})
			} else {
				carrier := Must[*session.Duplex](t)(p.Session.Attach(t.Context(), args))
				Pass(0)
				carrier.CloseWithReason("the operator left")
			}
			fails(c, says)
		}
	})
}

func TestCallThatCannotBeRememberedIsBusy(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a := newAgent(t, f, nil)
	a.states.memory.maxJobs = 1
	p := Piped(t, a, NewOverlord(t, f))
	for _, code := range []call.Code{call.OK, call.Busy} {
		WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), code)
	}
}
