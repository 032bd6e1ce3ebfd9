package agent

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/module"
)

func gated(t testing.TB, g *Gate, change func(*Options)) func(*Options) {
	return func(opt *Options) {
		opt.Table = Must[*module.Table](t)(module.NewTable(append(listModules(nil), testModule, g.Module())))
		if change != nil {
			change(opt)
		}
	}
}

func TestCancel(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, func(opt *Options) { opt.MaxRunning = 1 }))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	runs := p.Start(f.Call(t, Draft{Method: "gate.wait"}))
	<-g.Begun
	waits := p.Start(f.Call(t, Draft{Method: "gate.wait"}))
	wait.Until(t, "the second call waits", func() bool { a.workers.mu.Lock(); defer a.workers.mu.Unlock(); return len(a.workers.waiting) == 1 })
	for _, c := range []*Pending{waits, runs} {
		if err := p.Session.Cancel(c.ID, "enough"); err != nil {
			t.Fatal(err)
		}
		r := c.Wait()
		WantCode(t, r, call.Cancelled)
		if (r.TookUs > 0) != (c == runs) {
			t.Errorf("took %d µs; only the call that ran took time", r.TookUs)
		}
	}
	select {
	case <-g.Begun:
		t.Error("the call that was withdrawn ran")
	default:
	}
	// Withdrawing what is answered already does nothing.
	if err := p.Session.Cancel(runs.ID, "again"); err != nil {
		t.Fatal(err)
	}
	WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
}

func TestTimeout(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	p := Attach(t, newAgent(t, f, gated(t, g, nil)), NewOverlord(t, f).Listen())
	r := p.Do(f.Call(t, Draft{Method: "gate.wait", Timeout: 20 * time.Millisecond}))
	WantCode(t, r, call.Timeout)
	if r.Detail != "" {
		t.Errorf("detail = %q; want none: the overlord words it", r.Detail)
	}
}

func TestBusy(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, func(opt *Options) { opt.MaxRunning, opt.MaxQueued = 2, 3 }))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	var calls []*Pending
	for range 5 {
		calls = append(calls, p.Start(f.Call(t, Draft{Method: "gate.wait"})))
	}
	wait.Until(t, "two run and three wait", func() bool { return a.workers.room("alice") != nil })
	extra := f.Call(t, Draft{Method: "gate.wait"})
	WantCode(t, p.Do(extra), call.Busy)
	close(g.Open)
	for _, c := range calls {
		WantCode(t, c.Wait(), call.OK)
	}
	// Busy did not use up the job's only try.
	WantCode(t, p.Do(extra), call.OK)
	WantCode(t, p.Do(extra), call.Repeated)
}

func TestWaitedUntilExpired(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	now := time.Now()
	clock := make(chan time.Time, 1)
	clock <- now
	a := newAgent(t, f, gated(t, g, func(opt *Options) {
		opt.MaxRunning = 1
		opt.Now = func() time.Time { n := <-clock; clock <- n; return n }
	}))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	first := p.Start(f.Call(t, Draft{Method: "gate.wait"}))
	<-g.Begun
	second := p.Start(f.Call(t, Draft{Method: "test.ping", Life: time.Minute}))
	wait.Until(t, "the second waits", func() bool { a.workers.mu.Lock(); defer a.workers.mu.Unlock(); return len(a.workers.waiting) == 1 })
	<-clock
	clock <- now.Add(10 * time.Minute)
	close(g.Open)
	WantCode(t, first.Wait(), call.OK)
	WantCode(t, second.Wait(), call.Expired)
}

// What a call waits for may take an hour: who was revoked meanwhile, or lost the
// right, does not get it.
func TestRefusedWhileItWaited(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(t *testing.T, f *Fleet, a *Agent)
		want   call.Code
	}{
		"revoked": {func(t *testing.T, f *Fleet, a *Agent) {
			list := pki.NewRevocations().Add(time.Now(), pki.Revoke(f.Alice.Cert, "left"))
			Must[uint64](t)(a.TakeRevocations(Must[[]byte](t)(pki.SignRevocations(f.Root, list))))
		}, call.Revoked},
		"policy": {func(t *testing.T, _ *Fleet, a *Agent) {
			a.SetPolicy(Must[*policy.Policy](t)(policy.Parse([]byte("- {operators: bob, methods: '*', targets: '*'}"))))
		}, call.Denied},
	} {
		t.Run(name, func(t *testing.T) {
			f, g := NewFleet(t), NewGate()
			g.Effect = module.Change // A read would stop too.
			a := newAgent(t, f, gated(t, g, func(opt *Options) { opt.MaxRunning = 1 }))
			p := Attach(t, a, NewOverlord(t, f).Listen())
			runs := p.Start(f.Call(t, Draft{Method: "gate.wait"}))
			<-g.Begun
			waits := p.Start(f.Call(t, Draft{Method: "gate.wait"}))
			wait.Until(t, "the second call waits", func() bool { a.workers.mu.Lock(); defer a.workers.mu.Unlock(); return len(a.workers.waiting) == 1 })
			test.change(t, f, a)
			close(g.Open)
			WantCode(t, runs.Wait(), call.OK)
			WantCode(t, waits.Wait(), test.want)
			if len(g.Begun) != 0 {
				t.Error("the second call ran")
			}
		})
	}
}

func TestRunningReadStopsWhenTheMachinesPolicyTakesItsRight(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, func(*Options) {}))
	read := Attach(t, a, NewOverlord(t, f).Listen()).Start(f.Call(t, Draft{Method: "gate.wait"}))
	<-g.Begun

	a.SetPolicy(Must[*policy.Policy](t)(policy.Parse([]byte("- {operators: bob, methods: '*', targets: '*'}"))))
	WantCode(t, read.Wait(), call.Denied)
}

func TestBigOutputComesAsAStream(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	p := Attach(t, newAgent(t, f, nil), NewOverlord(t, f).Listen())
	r := p.Do(f.Call(t, Draft{Method: "probe.big", Args: `{"bytes":900000}`}))
	WantCode(t, r, call.OK)
	if r.OutputStream == 0 || bytes.Count(r.Output, []byte("x")) < 900000 {
		t.Errorf("output of %d bytes in stream %d", len(r.Output), r.OutputStream)
	}
}

func TestLiveOutput(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	p := Attach(t, newAgent(t, f, nil), NewOverlord(t, f).Listen())
	c := p.Start(f.Call(t, Draft{Method: "probe.talk", Args: `{"bytes":3000000}`, Stream: true}))
	WantCode(t, c.Wait(), call.OK)
	if n := len(c.Stream("stdout")); n != 3000000 {
		t.Errorf("%d bytes of live output; want 3000000", n)
	}
	if s := c.Stream("stderr"); string(s) != "done" {
		t.Errorf("stderr = %q", s)
	}
	quiet := p.Start(f.Call(t, Draft{Method: "test.ping", Stream: true}))
	WantCode(t, quiet.Wait(), call.OK)
	if quiet.Stream("stdout") != nil {
		t.Error("a method without output opened a stream")
	}
}

// stuck does not read what the minion sends until it is let go.
type stuck struct {
	*Overlord
	streams chan *session.Stream
}

func (o *stuck) Open(_ *session.Session, st *session.Stream) {
	st.Accept()
	o.streams <- st
}

func TestSlowReaderDelaysNobodyElse(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	o := &stuck{NewOverlord(t, f), make(chan *session.Stream, 4)}
	p := attachStuck(t, newAgent(t, f, nil), o)
	c := p.Start(f.Call(t, Draft{Method: "probe.talk", Args: `{"bytes":2000000}`, Stream: true}))
	st := <-o.streams
	for range 20 {
		WantCode(t, p.Do(f.Call(t, Draft{Method: "test.ping"})), call.OK)
	}
	select {
	case r := <-c.Results:
		t.Fatalf("the call ended although nobody reads: %v", r)
	default:
	}
	// A withdrawn call ends although nobody reads.
	if err := p.Session.Cancel(c.ID, "enough"); err != nil {
		t.Fatal(err)
	}
	WantCode(t, c.Wait(), call.Cancelled)
	st.Close()
}

// attachStuck opens a session whose overlord side is o.
func attachStuck(t *testing.T, a *Agent, o *stuck) *Peer {
	t.Helper()
	addr := ListenFor(t, o.Fleet, a)
	conn, err := session.Dial(t.Context(), addr, session.ClientTLS(o.TLS()))
	if err != nil {
		t.Fatal(err)
	}
	s, err := session.New(conn, &session.Options{Answer: true, Hello: o.Greet, Ready: o.Ready, Handler: o})
	if err != nil {
		t.Fatal(err)
	}
	Background(t, func(ctx context.Context) { _ = s.Serve(ctx) })
	return o.Peer()
}

func TestResultOfALostSessionIsKept(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, nil))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	c := f.Call(t, Draft{Method: "gate.wait", Stream: true})
	w := p.Start(c)
	<-g.Begun
	p.Session.Close(call.Internal, "the overlord goes away")
	<-w.Losses
	wait.Until(t, "the agent has noticed", func() bool { return a.Done("dc1") == nil })
	close(g.Open)
	job := Must[*call.Order](t)(call.ParseOrder(c.Order)).Job
	b := &a.states.memory
	wait.Until(t, "the method has finished", func() bool { s, _, _ := b.Find(job); return s == call.Finished })
	_, r, _ := b.Find(job)
	if r == nil || r.Code != 0 || !strings.Contains(string(r.Output), "true") {
		t.Fatalf("kept result = %v; want the method's answer", r)
	}
	// Once an overlord has stored it, it need not be kept.
	p = Attach(t, a, NewOverlord(t, f).Listen())
	if err := p.Session.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_STORED, Jobs: [][]byte{job[:], {1}}}); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the result is released", func() bool { return len(b.Finished("dc1", 1)) == 0 })
	WantCode(t, p.Do(c), call.Repeated)
}

func TestDrainLetsCallsFinish(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, func(opt *Options) { opt.MaxRunning = 1 }))
	o := NewOverlord(t, f).Listen()
	p := Attach(t, a, o)
	runs, waits := p.Start(f.Call(t, Draft{Method: "gate.wait"})), p.Start(f.Call(t, Draft{Method: "gate.wait"}))
	<-g.Begun
	wait.Until(t, "the second call waits", func() bool { a.workers.mu.Lock(); defer a.workers.mu.Unlock(); return len(a.workers.waiting) == 1 })
	drained := make(chan struct{})
	go func() {
		a.Drain(t.Context())
		close(drained)
	}()
	wait.Until(t, "the overlord is told", func() bool {
		return p.Session.StartPing(1<<40, &Pending{Peer: p, Results: make(chan *fleetpb.Result, 64), Losses: make(chan error, 64)}) != nil
	})
	if late := Dialed(t, a, o); !errors.Is(late.Ended(), &session.Goaway{}) && late.Session.Err() == nil {
		t.Error("a new session is accepted while the agent drains")
	}
	close(g.Open)
	WantCode(t, runs.Wait(), call.OK)
	WantCode(t, waits.Wait(), call.OK)
	<-drained
}

func TestDrainEndsWhatTakesTooLong(t *testing.T) {
	t.Parallel()
	f, g := NewFleet(t), NewGate()
	a := newAgent(t, f, gated(t, g, func(opt *Options) { opt.MaxRunning = 1 }))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	runs, waits := p.Start(f.Call(t, Draft{Method: "gate.wait"})), p.Start(f.Call(t, Draft{Method: "gate.wait"}))
	<-g.Begun
	wait.Until(t, "the second call waits", func() bool { a.workers.mu.Lock(); defer a.workers.mu.Unlock(); return len(a.workers.waiting) == 1 })
	ctx, stop := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer stop()
	a.Drain(ctx)
	WantCode(t, runs.Wait(), call.Cancelled)
	WantCode(t, waits.Wait(), call.Unavailable)
}

func TestDrainDoesNotWaitForAStuckOverlord(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	a := newAgent(t, f, nil)
	a.drainLimit = 50 * time.Millisecond
	o := &stuck{NewOverlord(t, f), make(chan *session.Stream, 4)}
	p := attachStuck(t, a, o)
	c := p.Start(f.Call(t, Draft{Method: "probe.big", Args: `{"bytes":900000}`}))
	<-o.streams // the result, which nobody reads
	ctx, stop := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer stop()
	a.Drain(ctx)
	p.Session.Close(call.Internal, "gone")
	<-c.Losses
	if err := a.Wait(t.Context(), 10*time.Second); err != nil {
		t.Error(err)
	}
}

// counting is an own log that counts.
type counting struct{ records []*auditpb.MinionRecord }

func (c *counting) Append(r *auditpb.MinionRecord) (int64, error) {
	c.records = append(c.records, r)
	return int64(len(c.records)), nil
}

func TestRefusalsAreRecordedAtABoundedRate(t *testing.T) {
	t.Parallel()
	log := new(counting)
	k := recorder{log: log, tell: NewLogger(t)}
	now := bookNow
	flood := func(n int) {
		for range n {
			if before, ok := k.wants(now); ok {
				if err := k.refused(&auditpb.MinionRecord{Detail: "no"}, before); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	flood(10_000)
	if n := len(log.records); n != refusalBurst {
		t.Fatalf("%d records of 10,000 refusals at once; want %d", n, refusalBurst)
	}
	now = now.Add(time.Second)
	flood(1000)
	if n := len(log.records) - refusalBurst; n != refusalRate {
		t.Errorf("%d records in the next second; want %d", n, refusalRate)
	}
	if d := log.records[refusalBurst].Detail; !strings.Contains(d, "9900 refusals") {
		t.Errorf("detail = %q; want the number that is not recorded", d)
	}
	now = now.Add(-time.Hour) // a clock set back does not open the flood gate
	before := len(log.records)
	flood(1000)
	if n := len(log.records); n > before+refusalRate {
		t.Errorf("%d records after the clock was set back", n-before)
	}
}
