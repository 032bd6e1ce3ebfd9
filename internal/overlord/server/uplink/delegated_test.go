package uplink

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// order returns alice's order as the parent passes it on. It waits for its machines, which are away. An order for
// "nobody" does not wait, and so ends at once.
func (s *sub) order(machines ...string) *fleetpb.Delegate {
	now, salt, args := time.UnixMilli(time.Now().UnixMilli()), make([]byte, call.SaltSize), []byte("{}")
	tree, alice := must(call.NewNames(machines)), s.top.certOf(pki.Operator, "alice")
	signed := must(call.Sign(&call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args), IssuedAt: now,
		NotBefore: now, Expiry: now.Add(time.Hour), Count: tree.Len(), Root: tree.Root(),
	}, alice.PrivateKey.(*ecdsa.PrivateKey), alice.Certificate[0]))
	names := strings.Join(machines, ",")
	return &fleetpb.Delegate{
		Order: signed.Order, Signature: signed.Signature, OperatorCert: signed.Cert, Salt: salt, Args: args,
		Names: names, Reach: &fleetpb.Branch{Name: "mid", Machines: names}, Via: []string{"top"},
		Wait: names != "nobody",
	}
}

func idOf(d *fleetpb.Delegate) call.JobID { return must(call.ParseOrder(d.Order)).Job }

// begin starts the job of an order, as if the parent had then lost its session.
func (s *sub) begin(d *fleetpb.Delegate) *jobs.Running {
	s.t.Helper()
	r, _, _, err := s.takeDelegated(s.t.Context(), "top", must(s.planDelegated(s.t.Context(), "top", d)), false)
	check(s.t, err)
	return r
}

// outcome waits for the end of a job with one machine, and returns its code.
func (s *sub) outcome(r *jobs.Running) call.Code {
	s.t.Helper()
	id := r.Run.Plan.ID
	wait.Until(s.t, "the job is closed", func() bool { return len(s.Jobs.Table.Of(id)) == 0 })
	var up resultSender
	check(s.t, s.Jobs.SendStored(s.t.Context(), id, 0, 1, &up))
	return call.Code(eventsIn(s.t, bytes.NewReader(up.held))[0].GetResults().Code)
}

func eventsIn(t *testing.T, from io.Reader) (out []*apipb.CallEvent) {
	t.Helper()
	for in := bufio.NewReader(from); ; {
		ev := new(apipb.CallEvent)
		err := protodelim.UnmarshalFrom(in, ev)
		if errors.Is(err, io.EOF) {
			return out
		}
		check(t, err)
		out = append(out, ev)
	}
}

func sentOn(on *session.Session, d *fleetpb.Delegate) agent.Delegation {
	return agent.Delegation{Parent: "top", Session: on, ID: 1, Args: must(proto.Marshal(d))}
}

func errorOf(r *fleetpb.Result) error {
	if r.Code == 0 {
		return nil
	}
	return &call.Error{Code: call.Code(r.Code), Detail: r.Detail}
}

func TestBadOrderStartsNoJob(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")
	refused := func(d agent.Delegation, code call.Code, text string) {
		t.Helper()
		wantCode(t, "the order", errorOf(s.delegated(t.Context(), d)), code, text)
	}
	for _, tt := range []struct {
		change func(d *fleetpb.Delegate)
		code   call.Code
		text   string
	}{
		{func(d *fleetpb.Delegate) { d.Via = nil }, call.Invalid, "through 0 overlords"},
		{func(d *fleetpb.Delegate) { d.Via = []string{"mid", "top"} }, call.Invalid, "contains a loop"},
		{func(d *fleetpb.Delegate) { d.Via = []string{"A", "top"} }, call.Invalid, "not a valid overlord name"},
		{func(d *fleetpb.Delegate) { d.Via = []string{"other"} }, call.Invalid, "not from other"},
		{func(d *fleetpb.Delegate) { d.Reach.Name = "low" }, call.Invalid, "is for overlord/low"},
		{func(d *fleetpb.Delegate) { d.Order = []byte("damaged") }, call.BadOrder, ""},
		{func(d *fleetpb.Delegate) { d.Signature = s.order("m1").Signature }, call.BadOrder, "signature"},
		{func(d *fleetpb.Delegate) { d.Names = "m1,nobody" }, call.BadOrder, "sent 2 machine names, but the order was signed for 1"},
		{func(d *fleetpb.Delegate) { d.Cancel = true }, call.Cancelled, "withdrawn before it started"},
		{func(d *fleetpb.Delegate) {
			d.Refused = slices.Repeat([]*fleetpb.Refusal{{}}, jobs.MaxRefusals+1)
		}, call.Invalid, "cannot be read"},
	} {
		d := s.order("nobody")
		tt.change(d)
		refused(sentOn(up, d), tt.code, tt.text)
	}
	// These end in a tag, a number and a text, or have names that are no UTF-8.
	for _, args := range []string{"\x80", "\x08", "\x0a\x05", "\x32\x01\xff"} {
		refused(agent.Delegation{Parent: "top", Session: up, Args: []byte(args)}, call.Invalid, "cannot be read")
	}
	s.faults.FailAll("takeDelegated")
	refused(sentOn(up, s.order("nobody")), call.Unavailable, faulttest.Text)
	s.faults.Mend()

	coretest.WriteFile(t, s.Core, statedir.Policy, "- {operators: bob, methods: test.*, targets: '*'}\n")
	check(t, s.Access.LoadPolicy())
	refused(sentOn(up, s.order("nobody")), call.Denied, "does not let operator/alice call test.ping on nobody")

	coretest.RollBack(t, s.Core)
	_, err := s.planDelegated(t.Context(), "top", s.order("nobody"))
	wantCode(t, "with a log that was rolled back", err, call.AuditRefused, "is damaged")
	s.Storage.Hold(t.Context(), "a test")
	refused(sentOn(up, s.order("nobody")), call.Unavailable, "was restored from a backup")
}

func TestRepeatedOrderIsAnsweredFromTheStore(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")
	d := s.order("nobody")
	r := s.begin(d)
	select {
	case <-r.Unwatched():
	default:
		t.Error("a job without live output waits for a watcher")
	}
	s.outcome(r)
	answer := s.delegated(t.Context(), sentOn(up, d))
	got := eventsIn(t, bytes.NewReader(answer.Output))
	if answer.Code != 0 || len(got) != 1 || call.Code(got[0].GetResults().GetCode()) != call.NoSession {
		t.Errorf("%v with the events %v; want only the result", errorOf(answer), got)
	}
}

func TestParentWithdrawsAnOrder(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")

	d := s.order("m1")
	r := s.begin(d)
	d.Cancel = true
	if check(t, errorOf(s.delegated(t.Context(), sentOn(up, d)))); s.outcome(r) != call.Cancelled {
		t.Errorf("the order came again as cancelled, and ends with %v", s.outcome(r))
	}

	d = s.order("m1")
	ctx, withdraw := context.WithCancelCause(t.Context())
	answer := make(chan *fleetpb.Result, 1)
	go func() { answer <- s.delegated(ctx, sentOn(up, d)) }()
	wait.Until(t, "the job has begun", func() bool { return len(s.Jobs.Table.Of(idOf(d))) == 1 })
	r = s.Jobs.Table.Of(idOf(d))[0]
	withdraw(agent.ErrWithdrawn)
	if check(t, errorOf(<-answer)); s.outcome(r) != call.Cancelled {
		t.Errorf("the call was cancelled, and the order ends with %v", s.outcome(r))
	}
}

func TestOrderGoesOnWhenTheParentLeaves(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")
	d := s.order("m1")
	r := s.begin(d)
	ctx, leave := context.WithCancel(t.Context())
	leave()
	wantCode(t, "the answer", errorOf(s.delegated(ctx, sentOn(up, d))), call.Unavailable, "the job continues")
	if r.Run.Cancelled() {
		t.Error("the job is cancelled")
	}
}

func TestOrderByTwoRoutesMakesTwoJobs(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	d := s.order("m1", "m2", "m3")
	part := func(machine string) *fleetpb.Delegate {
		p := proto.CloneOf(d)
		p.Reach.Machines = machine
		return p
	}
	first, second := s.begin(part("m1")), s.begin(part("m2"))
	if first == second || s.begin(part("m1")) != first || s.begin(part("m2")) != second {
		t.Error("each part of the order does not have one job of its own")
	}

	// Another job has the id that the third part would get.
	p := must(s.planDelegated(t.Context(), "top", part("m1")))
	p.ID = otherID(idOf(d), "m3")
	must(s.Jobs.Start(t.Context(), p, nil, &auditpb.Record{Actor: "overlord/top", Action: "delegation"}))
	up, _ := s.top.pair(t, pki.Overlord, "top")
	wantCode(t, "the third part", errorOf(s.delegated(t.Context(), sentOn(up, part("m3")))), call.Internal, "two jobs")
}

func TestLongOrderComesAsAStream(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, top := s.top.pair(t, pki.Overlord, "top")
	send := func(b []byte, reason string) error {
		st := must(top.Open(t.Context(), 1, "order"))
		must(st.Write(b))
		st.CloseWithReason(reason)
		d := sentOn(up, &fleetpb.Delegate{Streamed: true})
		order := make(chan *session.Stream, 1)
		order <- <-s.top.streams
		d.Order = order
		return errorOf(s.delegated(t.Context(), d))
	}
	whole := must(proto.Marshal(s.order("nobody")))
	wantCode(t, "a damaged order", send(whole[:10], ""), call.Invalid, "cannot be read")
	wantCode(t, "a stream that breaks off", send(whole, "not sent"), call.Unavailable, "not sent")
	check(t, send(whole, ""))
}

func TestOrderThatCannotBeReadInTimeIsGivenUp(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	for _, tt := range []struct {
		name                string
		streamed, withdrawn bool
		after               time.Duration
		code                call.Code
	}{
		{"its stream never opens", true, false, orderTime, call.Unavailable},
		{"it is withdrawn before its stream", true, true, withdrawnTime, call.Cancelled},
		{"it is withdrawn while others are read", false, true, withdrawnTime, call.Cancelled},
	} {
		synctest.Test(t, func(t *testing.T) {
			bubbled := &core.Core{Storage: co.Storage, Log: co.Log, Life: t.Context()}
			l := New(bubbled, Parts{Jobs: &jobs.Manager{Core: bubbled}})
			check(t, l.taking.Acquire(t.Context(), maxTaking))
			ctx, withdraw := context.WithCancelCause(t.Context())
			defer withdraw(nil)
			if tt.withdrawn {
				withdraw(agent.ErrWithdrawn)
			}
			began := time.Now()
			err := errorOf(l.delegated(ctx, sentOn(new(session.Session), &fleetpb.Delegate{Streamed: tt.streamed})))
			if call.CodeOf(err) != tt.code || time.Since(began) != tt.after {
				t.Errorf("%s: %v after %s; want %v after %s", tt.name, err, time.Since(began), tt.code, tt.after)
			}
		})
	}
}

func TestLiveOutputHasItsOwnStream(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")
	d := s.order("nobody")
	d.Stream = true
	check(t, errorOf(s.delegated(t.Context(), sentOn(up, d))))
	for (<-s.top.streams).Name() != jobs.StreamOutput {
	}
}

// A job whose output nobody takes must not block its machines.
func TestLiveOutputEndsWhenTheParentTakesNoMore(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	up, _ := s.top.pair(t, pki.Overlord, "top")
	r, live, over := s.begin(s.order("m1")), make(chan *apipb.Output), make(chan struct{})
	go func() {
		defer close(over)
		s.sendOutput(t.Context(), agent.Delegation{Session: up, ID: 1}, r, live)
	}()
	out, st, got := &apipb.Output{Machine: "m1", Data: []byte("hello")}, <-s.top.streams, new(apipb.CallEvent)
	live <- out
	if check(t, protodelim.UnmarshalFrom(bufio.NewReader(st), got)); !proto.Equal(got.GetOutput(), out) {
		t.Errorf("the parent gets %v; want %v", got, out)
	}
	st.CloseWithReason("nobody watches")
	wait.Until(t, "the output ends", func() bool {
		select {
		case live <- out:
			return false
		case <-over:
			return true
		}
	})

	up.Close(call.OK, "goodbye")
	waiting := make(chan *apipb.Output, 1)
	waiting <- out
	if s.sendOutput(t.Context(), agent.Delegation{Session: up, ID: 2}, r, waiting); len(waiting) != 1 {
		t.Error("output is taken without a session")
	}
}

func TestManyResultsGoAsAStream(t *testing.T) {
	t.Parallel()
	top := newParent(t)
	up, _ := top.pair(t, pki.Overlord, "top")
	result := func(size int) *apipb.CallEvent {
		group := &apipb.ResultGroup{Output: make([]byte, size)}
		return &apipb.CallEvent{Event: &apipb.CallEvent_Results{Results: group}}
	}
	u := &resultSender{open: func() (*session.Stream, error) { return up.Open(t.Context(), 1, jobs.StreamEvents) }}
	if check(t, errors.Join(u.flush(), u.Send(&apipb.CallEvent{}), u.Send(result(1)))); u.st != nil {
		t.Fatal("a stream was opened for one small result")
	}
	sent := make(chan error, 1)
	go func() {
		err := errors.Join(u.Send(result(maxInlineEvents)), u.Send(result(2)))
		sent <- errors.Join(err, u.st.Close())
	}()
	var sizes []int
	for _, ev := range eventsIn(t, <-top.streams) {
		sizes = append(sizes, len(ev.GetResults().GetOutput()))
	}
	if check(t, <-sent); !slices.Equal(sizes, []int{1, maxInlineEvents, 2}) {
		t.Errorf("results of %v bytes; want all three in their order", sizes)
	}

	up.Close(call.OK, "goodbye")
	u.st = nil
	wantCode(t, "without a session", u.Send(result(maxInlineEvents)), call.NoSession, "")
}

func TestOrdersThatEndedAtTheParentEndHere(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	var open []*jobs.Running
	var ids []string
	for range 3 {
		d := s.order("m1")
		open, ids = append(open, s.begin(d)), append(ids, idOf(d).String())
	}
	if s.CancelEndedOrders(); !s.logged("cannot ask the parent which orders have finished") || s.Jobs.Table.Count() != 3 {
		t.Errorf("without a session %d jobs are open; want all, and the reason in the log", s.Jobs.Table.Count())
	}
	s.top.says(session.MethodOrders, session.OrdersResult{Over: ids[:1], GivenUp: ids[1:2]})
	s.connect()
	over, givenUp := s.outcome(open[0]), s.outcome(open[1])
	if over != call.Cancelled || givenUp != call.Denied || open[2].Run.Cancelled() {
		t.Errorf("the orders end with %v and %v; want cancelled and denied, and the third to go on", over, givenUp)
	}
}

func TestCancelledOrderEndsHereThoughTheParentFailedToAnswer(t *testing.T) {
	t.Parallel()
	for _, code := range []call.Code{call.Busy, call.Timeout, call.Unavailable} {
		t.Run(code.String(), func(t *testing.T) {
			t.Parallel()
			s := enrolled(t, 0)
			d := s.order("m1")
			open := s.begin(d)
			s.top.says(session.MethodOrders, call.Errorf(code, "not now"))
			s.connect()
			s.awaitLog("cannot ask the parent which orders have finished")
			s.top.says(session.MethodOrders, session.OrdersResult{Over: []string{idOf(d).String()}})
			if got := s.outcome(open); got != call.Cancelled {
				t.Errorf("the order ends with %v; want cancelled", got)
			}
		})
	}
}

func TestSubOverlordLearnsWhichOrdersAreOver(t *testing.T) {
	t.Parallel()
	s := enrolled(t, 0)
	low, _ := s.top.pair(t, pki.Overlord, "low")
	machine, _ := s.top.pair(t, pki.Minion, "m1")
	ask := func(ids ...string) (session.OrdersResult, error) {
		args := session.OrdersArgs{Jobs: ids, TakesDoubts: true, TakesGivenUp: true}
		return s.OrdersOver(t.Context(), low, must(json.Marshal(args)))
	}
	unknown := call.NewJobID(time.Now()).String()
	_, err := s.OrdersOver(t.Context(), machine, []byte("{}"))
	wantCode(t, "a machine", err, call.NotFound, "machines may not call")
	_, err = s.OrdersOver(t.Context(), low, []byte("7"))
	wantCode(t, "no object", err, call.Invalid, "arguments: ")
	_, err = ask(slices.Repeat([]string{unknown}, session.MaxOrders+1)...)
	wantCode(t, "too many", err, call.Invalid, "the limit is")
	_, err = ask("no id")
	wantCode(t, "no id", err, call.Invalid, "")
	s.faults.Sweep(t, "OrdersOver", func() error { _, err := ask(unknown); return err })

	running, cancelled, closed := s.begin(s.order("m1")), s.begin(s.order("m1")), s.begin(s.order("nobody"))
	s.Jobs.Withdraw(cancelled, "top")
	s.outcome(cancelled)
	s.outcome(closed)
	id := func(r *jobs.Running) string { return r.Run.Plan.ID.String() }
	got := must(ask(unknown, id(running), id(cancelled), id(closed)))
	if !slices.Equal(got.Over, []string{id(cancelled)}) || !slices.Equal(got.GivenUp, []string{id(closed)}) ||
		got.Doubted != nil {
		t.Errorf("%+v; want the cancelled order over, and the closed one given up", got)
	}

	s.Storage.Hold(t.Context(), "a test")
	got = must(ask(unknown))
	if noted := s.Jobs.Withdrawn(); !slices.Equal(got.Doubted, []string{unknown}) || len(noted) != 1 {
		t.Errorf("after a restore: %+v, noted %v; want the unknown order doubted and noted", got, noted)
	}
}
