package jobs

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// delegation is a call of Running.Delegate that is under way.
type delegation struct {
	withdraw chan struct{}
	end      context.CancelCauseFunc
	over     chan error
	groups   int // Read it only after outcome.
}

var errStillWaits = errors.New("it still waits for an answer")

func (g *rig) delegate(r *Running, hop string, change func(*fleetpb.Delegate)) *delegation {
	ctx, end := context.WithCancelCause(g.t.Context())
	d, msg := &delegation{withdraw: make(chan struct{}), end: end, over: make(chan error, 1)}, r.Run.Plan.ToDelegate()
	if msg.Reach = r.Run.Plan.Reach.Below[0]; change != nil {
		change(msg)
	}
	g.Background.Go(func() { d.over <- r.Delegate(ctx, hop, msg, d.withdraw, func(job.HopResults) { d.groups++ }) })
	synctest.Wait()
	return d
}

func (d *delegation) outcome() error {
	synctest.Wait()
	select {
	case err := <-d.over:
		return err
	default:
		return errStillWaits
	}
}

// reporting returns the event by which a sub-overlord reports one result for some machines.
func (g *rig) reporting(machines string, code call.Code, took ...uint64) string {
	return string(framed(g.t, resultsEvent(&apipb.ResultGroup{Names: machines, Code: uint32(code), TookUs: took})))
}

func TestAnswerOfASubOverlordIsJudged(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, r := g.connect("rack1"), g.add(order{behind: "m[1,2]"})
		both := g.reporting("m1", call.OK) + g.reporting("m2", call.Failed)
		answers := func(code call.Code, events string) func(*delegation) {
			return func(*delegation) { rack.reply(code, events) }
		}
		for _, tt := range []struct {
			name    string
			act     func(*delegation)
			code    call.Code
			text    string
			groups  int
			cancels bool
		}{
			{"results in the answer", answers(call.OK, both), call.OK, "", 2, false},
			{
				"a damaged answer", answers(call.OK, both+"\x01\xff"), call.NoAnswer, "cannot read its response",
				2, false,
			},
			{"a refusal", answers(call.Denied, ""), call.Denied, "", 0, false},
			{"a code that only the link can have", answers(call.NoSession, ""), call.NoAnswer, "it answered", 0, false},
			{"a cancellation of its own", answers(call.Cancelled, ""), call.NoAnswer, "it answered", 0, false},
			{"a cancellation that was ordered", func(d *delegation) {
				close(d.withdraw)
				rack.reply(call.Cancelled, "")
			}, call.Cancelled, "", 0, true},
			{"results in a stream", func(*delegation) {
				st := rack.send(StreamEvents, both)
				g.wantClosed(rack.send(StreamEvents, ""), "this stream was not expected")
				g.wantClosed(rack.send("stdout", ""), "no such stream")
				st.Close()
				rack.reply(call.OK, "")
			}, call.OK, "", 2, false},
			{"a stream that breaks off", func(*delegation) {
				rack.send(StreamEvents, both).CloseWithReason("its store is away")
				rack.reply(call.OK, "")
			}, call.Unavailable, "its store is away", 2, false},
			{"a damaged stream", func(*delegation) {
				g.wantClosed(rack.send(StreamEvents, both+"\x01\xff"), "cannot read the stream")
			}, call.NoAnswer, "cannot read its response", 2, true},
			{"a timeout", func(d *delegation) { d.end(job.ErrGivenUp) }, call.Internal, "given up", 0, true},
			{"an overlord that stops", func(d *delegation) {
				st := rack.send(StreamEvents, both)
				d.end(ErrStopping)
				g.wantClosed(st, "the stream is no longer needed")
			}, call.Unavailable, "is stopping", 2, false},
			{"a lost session", func(*delegation) {
				rack.send(StreamEvents, both)
				rack.leave()
			}, call.SessionLost, "", 2, false},
		} {
			d := g.delegate(r, "rack1", nil)
			rack.want("order")
			tt.act(d)
			g.wantError(tt.name, d.outcome(), tt.code, tt.text)
			if heard, _ := rack.forget(); d.groups != tt.groups || (len(heard) > 0) != tt.cancels {
				t.Errorf("%s: %d groups are taken, and the sub-overlord hears %q", tt.name, d.groups, heard)
			}
		}
	})
}

func TestStreamOfResultsCountsEvenIfTheAnswerIsSeenFirst(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, r := g.connect("rack1"), g.add(order{behind: "m1"})
		for id := range uint64(16) { // Both are ready, so chance decides which is seen first.
			c := &hopCall{
				r: r, id: 100 + id, session: rack.near, took: make(map[string]bool),
				answer: make(chan hopAnswer, 1), events: make(chan *session.Stream, 1),
			}
			g.Table.addHop(c)
			rack.sendFor(c.id, StreamEvents, g.reporting("m1", call.OK)).Close()
			c.answer <- hopAnswer{}
			groups := 0
			if err := c.wait(t.Context(), nil, func(job.HopResults) { groups++ }); err != nil || groups != 1 {
				t.Fatalf("%d groups, %v; want one", groups, err)
			}
		}
	})
}

func TestOrderIsPassedOnlyToAnOverlordThatCanTakeIt(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.add(order{behind: "m2"})
		refused := func(hop string, change func(*fleetpb.Delegate), code call.Code, text string) {
			t.Helper()
			g.wantError("Delegate", g.delegate(r, hop, change).outcome(), code, text)
		}
		refused("rack1", nil, call.NoSession, "not connected")
		m1, rack := g.connect("m1"), g.connect("rack1")
		refused("m1", nil, call.Denied, "not an overlord")
		refused("rack1", func(d *fleetpb.Delegate) { d.Args = make([]byte, MaxOrder) }, call.Invalid, "too large")
		refused("rack1", func(d *fleetpb.Delegate) { d.Target = "\xff" }, call.Internal, "encode the order")

		r.unsent.set([]string{"rack1"})
		g.faults.FailAll("writeUnsent")
		d := g.delegate(r, "rack1", nil)
		d.end(ErrStopping)
		g.wantError("an order that the store does not know as sent", d.outcome(), call.Unavailable, "is stopping")

		r = g.add(order{behind: "m2"})
		g.must(rack.near.Goaway(call.Unavailable, "renewed", 0))
		refused("rack1", nil, call.NoSession, "is ending")
		g.Fleet.AddTwin("rack1", "key", "two machines use its certificate")
		refused("rack1", nil, call.Unavailable, "two machines")
		m1.want()
		rack.want()
	})
}

func TestLongOrderIsPassedOnAsAStream(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, args := g.connect("rack1"), []byte(longText(maxInline))
		g.delegate(g.add(order{behind: "m1"}), "rack1", func(d *fleetpb.Delegate) { d.Args = args })
		var got fleetpb.Delegate
		g.must(proto.Unmarshal(look(rack, &rack.streamed), &got))
		if head := look(rack, &rack.order); !head.GetStreamed() || !bytes.Equal(got.Args, args) || got.Names != "m1" {
			t.Errorf("the stream has %d bytes of arguments for %q; want %d for m1", len(got.Args), got.Names, len(args))
		}
	})
}

func TestOrderOfACancelledJobCarriesTheCancellation(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, r := g.connect("rack1"), g.add(order{behind: "m1"})
		r.Run.Cancel()
		d := g.delegate(r, "rack1", nil)
		close(d.withdraw)
		rack.want("cancelled order")
		rack.reply(call.Cancelled, "")
		g.wantError("Delegate", d.outcome(), call.Cancelled, "")
	})
}

func TestSubOverlordPassesOnLiveOutputOnlyOfItsOwnMachines(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, live := g.connect("rack1"), make(chan *apipb.Output, 10)
		printing := func(machine, stream string, n int) string {
			out := &apipb.Output{Machine: machine, Stream: stream, Data: make([]byte, n)}
			return string(framed(t, &apipb.CallEvent{Event: &apipb.CallEvent_Output{Output: out}}))
		}
		for _, tt := range []struct{ event, reason string }{
			{"\x01\xff", "cannot read the stream"},
			{g.reporting("m1", call.OK), "the stream does not contain live output"},
			{printing("m1", "stdin", 1), "the stream does not contain live output"},
			{printing("m1", "stdout", outputChunk+1), "the stream does not contain live output"},
			{printing("m2", "stdout", 1), "the output is from a machine that was not in the order sent to this " +
				"sub-overlord"},
		} {
			g.startLive(order{behind: "m1", to: "m2", stream: true}, live)
			g.wantClosed(rack.send(StreamOutput, printing("m1", "stderr", 3)+tt.event), tt.reason)
			if n := len(live); n != 1 || len((<-live).Data) != 3 {
				t.Fatalf("%d pieces reach the watcher; want the one before the stream was closed with %q", n, tt.reason)
			}
			rack.reply(call.Denied, "")
		}
		g.start(order{behind: "m1"})
		for range 2 {
			g.wantClosed(rack.send(StreamOutput, ""), "nobody watches")
		}
	})
}

func TestEventsOfASubOverlordAreBounded(t *testing.T) {
	t.Parallel()
	scope, err := job.NewScope(job.Whom{Names: []string{"m1", "m2"}})
	if err != nil {
		t.Fatal(err)
	}
	group := func(g *apipb.ResultGroup) string { return string(framed(t, resultsEvent(g))) }
	for _, tt := range []struct{ name, events, want string }{
		{"a cut length", "\x80", "unexpected EOF"},
		{"a missing body", "\x05", "unexpected EOF"},
		{"a huge length", "\xff\xff\xff\x7f", "the limit is"},
		{"no message", "\x01\xff", "invalid wire-format"},
		{"bad names", group(&apipb.ResultGroup{Names: "m["}), `"m["`},
		{"no names", group(&apipb.ResultGroup{}), "0 machines"},
		{"an absurd cut", group(&apipb.ResultGroup{Names: "m1", Cut: maxCut + 1}), "bytes dropped"},
		{"too many names", group(&apipb.ResultGroup{Names: "x[1-1003]"}), "more machines"},
		{"endless chatter", strings.Repeat("\x00", maxSurplus+3), "more machines"},
	} {
		_, err := (&groupReader{scope: scope}).next(bufio.NewReader(strings.NewReader(tt.events)))
		if !errors.Is(err, errEvent) || errors.Is(err, io.EOF) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want a malformed event and %q", tt.name, err, tt.want)
		}
	}

	var buf bytes.Buffer
	if err := WriteEvent(&buf, resultsEvent(&apipb.ResultGroup{Names: "\xff"})); err == nil || buf.Len() > 0 {
		t.Errorf("an event that cannot be encoded: %v, and %d bytes are written", err, buf.Len())
	}
	sent := &apipb.ResultGroup{Names: "m[1,2]", Output: []byte(longText(200 << 10)), TookUs: []uint64{7, 8}}
	if err := WriteEvent(&buf, resultsEvent(sent)); err != nil {
		t.Fatal(err)
	}
	got, err := (&groupReader{scope: scope}).next(bufio.NewReader(&buf))
	if err != nil || len(got.At) != 2 || len(got.Took) != 2 || !bytes.Equal(got.Output, sent.Output) {
		t.Errorf("a long event is read as %v, %v with %d bytes, %v", got.At, got.Took, len(got.Output), err)
	}
}
