package jobs

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// longText returns a JSON string of n bytes.
func longText(n int) string { return `"` + strings.Repeat("x", n-2) + `"` }

// naming returns the body of a RESULT whose output has come as a stream.
func (g *rig) naming(stream uint64) []byte {
	body, err := proto.Marshal(&fleetpb.Result{OutputStream: stream})
	g.must(err)
	return body
}

func finished(output string) session.JobResult {
	return session.JobResult{State: session.JobFinished, Output: json.RawMessage(output)}
}

func TestLongOutputComesAsAStreamOfBoundedSize(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		for _, output := range []string{"{}", longText(maxResult)} {
			r := g.start(order{to: "m1"})
			m1.reply(call.OK, output)
			if got := g.wantResult(r.Run.Plan.ID, "m1", call.OK, ""); string(got.Output) != output {
				t.Errorf("%d bytes of output are stored; want %d", len(got.Output), len(output))
			}
			if !m1.mayDiscard(r.Run.Plan.ID) {
				t.Error("the machine has to keep a result that is stored")
			}
		}
		r := g.start(order{to: "m1"})
		st := m1.send("result", longText(maxResult+1))
		g.wantClosed(st, "result too long")
		r.Result(m1.near, r.id, g.naming(st.ID()))
		g.wantResult(r.Run.Plan.ID, "m1", call.Internal, "its output was rejected")
	})
}

func TestMachineIsAskedAgainIfItsOutputBreaksOff(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		m1.says(session.MethodJob, finished(`"whole"`))
		for name, send := range map[string]func() uint64{
			"never sent": func() uint64 { return 999 },
			"another stream": func() uint64 {
				m1.send("result", `"other"`).Close()
				return 999
			},
			"cut": func() uint64 {
				st := m1.send("result", `"wh`)
				st.CloseWithReason("no memory")
				return st.ID()
			},
		} {
			r := g.start(order{to: "m1"})
			r.Result(m1.near, r.id, g.naming(send()))
			if got := g.wantResult(r.Run.Plan.ID, "m1", call.OK, ""); string(got.Output) != `"whole"` {
				t.Errorf("%s: the output is %s", name, got.Output)
			}
		}
	})
}

func TestUnreadableResultEndsTheCallAndTheSession(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		r := g.start(order{to: "m1"})
		r.Result(m1.near, r.id, []byte{0xff})
		g.wantResult(r.Run.Plan.ID, "m1", call.Internal, "cannot be read")
		g.wantError("the session", m1.far.Err(), call.Invalid, "")
	})
}

func TestMachineMayOpenEachStreamOnceWhileItsAnswerIsAwaited(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, m2, m3 := g.connect("m1"), g.connect("m2"), g.connect("m3")
		r := g.start(order{to: "m[1,2]"})
		stdout, result := m1.send("stdout", ""), m1.send("result", "")
		g.wantClosed(m1.send("stdout", ""), "a stream with this name is already open")
		g.wantClosed(m1.send("result", ""), "this call already has a result")
		g.wantClosed(m1.send("stdin", ""), "no such stream")
		g.wantClosed(m1.sendFor(999, "stdout", ""), "no such call")
		g.wantClosed(m3.sendFor(r.id, "stdout", ""), "no response is expected from this machine")
		m1.reply(call.OK, "{}")
		g.wantClosed(m1.send("stderr", ""), "no response is expected from this machine")
		m2.reply(call.OK, "{}")
		g.wantClosed(stdout, "the job has finished")
		g.wantClosed(result, "the job has finished")

		g.start(order{to: "m[1,2]"})
		m1.send("result", "{")
		m2.send("result", "{")
		m1.leave()
		g.outputs.mu.Lock()
		defer g.outputs.mu.Unlock()
		if n := len(g.outputs.pending); n != 1 {
			t.Errorf("%d partial outputs are held; want only that of the machine that is still there", n)
		}
	})
}

func TestOutputEventsAreLargeOnlyOnRequestAndForFewStreams(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, live := g.connect("m1"), make(chan *apipb.Output)
		r := g.startLive(order{to: "m1", stream: true}, live)
		st := m1.send("stdout", "")
		measureLargest := func() (largest int) {
			const size = 2 << 20
			go func() { _, _ = st.Write(make([]byte, size)) }()
			for got := 0; got < size; {
				synctest.Wait() // The watcher is slower than the machine.
				n := len((<-live).Data)
				got += n
				largest = max(largest, n)
			}
			return largest
		}

		if got := measureLargest(); got != outputChunk {
			t.Errorf("unasked, a stream has events of up to %d bytes; want %d", got, outputChunk)
		}
		r.takesLargeOutput.Store(true)
		if got := measureLargest(); got <= outputChunk || got > largeOutputChunk {
			t.Errorf("alone, a stream has events of up to %d bytes", got)
		}
		g.forwarding.Add(fewStreams)
		if got := measureLargest(); got != outputChunk {
			t.Errorf("among many, a stream has events of up to %d bytes; want %d", got, outputChunk)
		}
	})
}

func TestCallIsNotSentOnASessionThatCannotBeUsed(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		cloned, leaving := g.connect("m1"), g.connect("m2")
		g.Fleet.AddTwin("m1", "key", "two machines use its certificate")
		g.must(leaving.near.Goaway(call.Unavailable, "renewed", 0))
		id := g.start(order{to: "m[1,2]"}).Run.Plan.ID
		g.wantResult(id, "m1", call.Unavailable, "two machines use its certificate")
		g.wantResult(id, "m2", call.NoSession, "the connection ended: ")
		cloned.want()

		r := g.add(order{to: "m[2,3]"})
		g.wantError("a question to a machine that leaves", r.Ask("m2", 1, false), call.NoSession, "is ending")
		g.wantError("a question to one that is away", r.Ask("m3", 2, false), call.NoSession, "not connected")
		if len(r.asks)+len(g.Table.asks) > 0 {
			t.Error("a question that was not sent awaits its answer")
		}
	})
}

func TestOnlyTheNewestCallAndQuestionAreAwaited(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, r := g.connect("m1"), g.add(order{to: "m1"})
		m1.says(session.MethodJob, nil)
		shared, part := r.Run.Plan.Call(0, 0, nil)
		for n := range uint64(2) {
			g.must(errors.Join(r.Send("m1", true, shared, part), r.Ask("m1", n, false)))
			if id := look(m1, &m1.id); id == r.id || g.Table.call(id) != r || m1.unanswered() != 2 {
				t.Errorf("the call is repeated under the id %d, and %d answers are awaited", id, m1.unanswered())
			}
		}
		r.Cancel("m1")
		m1.want("call", "call", "cancel")
		if r.forgetIDs(); m1.unanswered() != 0 || len(g.Table.byCall)+len(g.Table.asks) > 0 {
			t.Errorf("after the end of the job, %d answers are awaited", m1.unanswered())
		}
	})
}

func TestLongAnswerToAQuestionComesAsAStream(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, m2 := g.connect("m1"), g.connect("m2")
		r, long := g.start(order{to: "m1"}), longText(maxResult)
		m1.says(session.MethodJob, nil)
		g.must(r.Ask("m1", 1, false))
		id := look(m1, &m1.askID)
		g.wantClosed(m1.sendFor(id, "stdout", ""), "no such stream")
		g.wantClosed(m2.sendFor(id, "result", ""), "no such stream")
		m1.says(session.MethodJob, finished(long))
		g.must(r.Ask("m1", 2, false))
		if got := g.wantResult(r.Run.Plan.ID, "m1", call.OK, ""); string(got.Output) != long {
			t.Errorf("%d bytes of output are stored; want %d", len(got.Output), len(long))
		}
	})
}

func TestQuestionIsRepeatedIfItsAnswerBreaksOff(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		r := g.start(order{to: "m1"})
		m1.says(session.MethodJob, nil)
		r.Run.Lost("m1")
		a := g.Table.question(look(m1, &m1.askID))
		m1.says(session.MethodJob, finished("{}"))
		a.Result(m1.near, a.id, g.naming(999))
		pass(time.Second)
		g.wantResult(r.Run.Plan.ID, "m1", call.OK, "")
	})
}

func TestUnreadableAnswerIsTheResultButAFailedQuestionIsNot(t *testing.T) {
	t.Parallel()
	lost := call.Errorf(call.SessionLost, "it has left")
	tooMuch := `{"state":"finished","output":` + longText(maxResult+1) + "}"
	for _, tt := range []struct {
		name, doc string
		err       error
		state     job.State
		code      call.Code
	}{
		{name: "running", doc: `{"state":"running"}`, state: job.Running},
		{name: "unknown", doc: `{"state":"none"}`, state: job.None},
		{name: "finished", doc: `{"state":"finished"}`, state: job.Finished},
		{name: "lost", err: lost},
		{name: "no JSON", doc: "{", state: job.Finished, code: call.Internal},
		{name: "too long", err: errTooLong, state: job.Finished, code: call.Internal},
		{name: "too much output", doc: tooMuch, state: job.Finished, code: call.Internal},
	} {
		got := (&question{r: &Running{Run: new(job.Run)}}).answer([]byte(tt.doc), tt.err)
		if got.State != tt.state || got.Result.Code != tt.code || (got.Err != nil) != errors.Is(tt.err, lost) {
			t.Errorf("%s: state %v, code %v, error %v", tt.name, got.State, got.Result.Code, got.Err)
		}
	}
}

func TestOnlyAPeerOfTheJobCanAskForTimeToEndACall(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, stranger, rack := g.connect("m1"), g.connect("m3"), g.connect("rack1")
		for _, p := range []*peer{m1, rack} {
			r := g.start(order{to: "m1", behind: "m2"})
			id := look(p, &p.id)
			for _, from := range []*peer{stranger, p} {
				g.must(from.far.Ack(id, &fleetpb.Ack{State: fleetpb.Ack_ENDING}))
				if pass(0); await.Closed(r.Run.AnyEnding()) != (from == p) {
					t.Errorf("%s is heard about the call of %s: %t", from.near.Peer(), p.near.Peer(), from != p)
				}
			}
		}
	})
}

func TestMachineDiscardsOnlyAResultThatIsSafe(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, closed := g.connect("m1"), g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		keeps := func(when string, id call.JobID) {
			t.Helper()
			if m1.announce(id); m1.mayDiscard(id) {
				t.Fatalf("the machine may discard its result %s", when)
			}
		}
		keeps("before the open jobs are loaded", closed)
		g.boot()
		g.faults.FailAll("CheckLease")
		keeps("while another host may have the store", closed)
		g.faults.FailAll("takeClosed")
		keeps("while the store cannot be read", closed)
		g.faults.Mend()
		g.must(g.finishing.Acquire(t.Context(), maxFinishing))
		keeps("while too many announcements wait", closed)
		g.finishing.Release(maxFinishing)

		open := g.start(order{to: "m1"}).Run.Plan.ID
		keeps("of an open job", open)
		if _, asks := m1.forget(); asks != 1 {
			t.Errorf("the machine was asked %d times for the result that it announced; want once", asks)
		}
		g.must(m1.far.Ack(0, &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: [][]byte{closed[:], {1}}}))
		if !m1.mayDiscard(closed) {
			t.Error("the machine has to keep a result that is stored")
		}
	})
}

func TestTimedOrderIsHeldBackOnlyForLiveOutput(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		plain, live, rack := g.connect("m1"), g.connect("m2"), g.connect("rack1")
		g.start(order{to: "m1", wait: true, in: 5 * time.Second})
		r := g.start(order{to: "m2", behind: "m3", wait: true, stream: true, in: 5 * time.Second})
		if held := r.held(); held != "m2,rack1" {
			t.Errorf("the order is held back from %q", held)
		}
		plain.want("call")
		live.want()
		rack.want()
		pass(6 * time.Second)
		live.want("call")
		rack.want("order")
	})
}

func TestWaitingOrderIsSentOnlyOnceTheStoreKnows(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.start(order{to: "m[1,2]", behind: "n1", wait: true})
		wantUnsent := func(want string) {
			t.Helper()
			if got, err := g.Storage.DB.Unsent(t.Context(), r.Run.Plan.ID); got != want || err != nil {
				t.Errorf("the store has %q, %v as never sent; want %q", got, err, want)
			}
		}
		g.faults.FailAll("writeUnsent")
		m1, rack := g.connect("m1"), g.connect("rack1")
		pass(2 * unsentRetry)
		m1.want()
		rack.want()
		wantUnsent("m[1,2],rack1")
		g.faults.Mend()
		pass(unsentRetry)
		m1.want("call")
		rack.want("order")
		wantUnsent("m2")

		// An overlord that stops does not go on trying.
		left := g.add(order{to: "m2", wait: true})
		left.unsent.set([]string{"m2"})
		g.faults.FailAll("writeUnsent")
		left.claim("m2")
		g.endLife()
		if pass(0); !left.unsent.has("m2") {
			t.Error("a machine counts as sent although the store does not know")
		}
	})
}
