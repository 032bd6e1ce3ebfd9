package jobs

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// Limits on an order that passes through sub-overlords.
const (
	maxInline = 512 << 10           // bytes of an encoded Delegate; a longer one goes as a stream
	MaxOrder  = serving.MaxRequest  // bytes of an encoded Delegate, inline or streamed
	maxEvent  = serving.MaxRequest  // bytes of one event, whatever the number of machines
	maxPassed = outputChunk + 4<<10 // bytes of one event with live output
	maxCut    = 1 << 50             // largest count of cut bytes that one result may claim
	// A sub-overlord that reports this many more names than the job has is no longer heard.
	maxSurplus = 1000
)

// eventLimit returns the maximum size of an event about so many machines, each with a name and a time.
func eventLimit(machines int) uint64 {
	return uint64(min(maxEvent, maxResult+16<<10+machines*(call.MaxName+1+binary.MaxVarintLen64)))
}

// Streams of a delegation.
const (
	streamOrder  = "order"  // down: the Delegate, if it is long
	StreamEvents = "events" // up: results
	StreamOutput = "output" // up: live output
)

// hopCall is an order that was sent to a sub-overlord. It is the session.Waiter for the answer.
type hopCall struct {
	r       *Running
	hop     string
	id      uint64
	session *session.Session
	answer  chan hopAnswer       // capacity 1
	events  chan *session.Stream // capacity 1

	withdrawn atomic.Bool // the cancellation was sent

	mu   sync.Mutex
	over bool
	took map[string]bool // names of the accepted streams
}

// hopAnswer is a sub-overlord's final answer to an order.
type hopAnswer struct {
	events []byte // inline results, sent in place of a stream
	err    error
}

// Arrival implements job's wire.
func (r *Running) Arrival(hop string) <-chan struct{} { return r.jm.Fleet.Arrival(hop) }

// FindReturnEnd implements job's wire.
func (r *Running) FindReturnEnd(peer string, given time.Time) time.Time {
	return r.jm.Fleet.FindReturnEnd(peer, given)
}

// Delegate implements job's wire.
func (r *Running) Delegate(ctx context.Context, hop string, d *fleetpb.Delegate, withdraw <-chan struct{}, take func(job.HopResults)) error {
	timeout, began := time.Duration(d.TimeoutMs)*time.Millisecond, time.Now()
	return session.RepeatWhileBusy(ctx, session.Down, session.MethodDelegate, func() error {
		if timeout > 0 && !r.Run.Plan.Wait { // The sub-overlord's deadline must stay before this one's.
			d.TimeoutMs = uint64(max((timeout - time.Since(began)).Milliseconds(), 1))
		}
		return r.delegateOnce(ctx, hop, d, withdraw, take)
	})
}

func (r *Running) delegateOnce(
	ctx context.Context, hop string, d *fleetpb.Delegate, withdraw <-chan struct{}, take func(job.HopResults),
) error {
	s := r.jm.Fleet.Session(hop)
	if s == nil {
		return call.Errorf(call.NoSession, "%s", r.jm.Fleet.WhyAway(hop))
	}
	if s.Peer().Role != pki.Overlord {
		return call.Errorf(call.Denied, "it is not an overlord, so it has no machines below it")
	}
	if err := cmp.Or(r.awaitTime(ctx, s, withdraw), r.jm.checkSession(s), r.jm.Fleet.CloneError(hop)); err != nil {
		return err
	}
	if err := r.awaitRights(ctx, s, withdraw); err != nil {
		return err
	}
	if err := r.awaitClaim(ctx, hop); err != nil {
		return err
	}
	r.review()
	d.Cancel = d.Cancel || r.Run.Cancelled()
	d.Names, d.Via = r.Run.Plan.Folded(), append(slices.Clone(r.Run.Plan.Via), r.jm.Config.Name)
	d.Files = r.copied.ForAll().LoadHint(r.Run.Plan).ForDelegate(s)
	c := &hopCall{r: r, hop: hop, id: r.jm.CallID.Add(1), session: s, answer: make(chan hopAnswer, 1), events: make(chan *session.Stream, 1), took: make(map[string]bool)}
	r.sending.Lock()
	c.addRefusals(d)
	if d.Cancel { // the order itself carries the cancellation
		withdraw = nil
		c.withdrawn.Store(true)
	}
	r.jm.Table.addHop(c)
	defer c.end()
	long, err := c.start(d)
	d.Files = nil // The job may run for long.
	r.sending.Unlock()
	if err != nil {
		return err
	}
	if long != nil {
		sending, stop := context.WithCancel(ctx)
		defer stop()
		r.jm.Background.Go(func() { c.send(sending, long) })
	}
	return c.wait(ctx, withdraw, take)
}

// start sends the CALL. If the order is too long for it, start returns the bytes to send as a stream.
func (c *hopCall) start(d *fleetpb.Delegate) (long []byte, err error) {
	args, err := proto.Marshal(d)
	if err != nil {
		return nil, call.Errorf(call.Internal, "encode the order: %v", err)
	}
	if len(args) > MaxOrder {
		return nil, call.Errorf(call.Invalid, "the order and its list of machines are too large to forward: %d "+
			"bytes (the limit is %d)", len(args), MaxOrder)
	}
	if len(args) > maxInline {
		long = args
		if args, err = proto.Marshal(&fleetpb.Delegate{Streamed: true}); err != nil {
			return nil, call.Errorf(call.Internal, "encode the order: %v", err)
		}
	}
	body, err := proto.Marshal(&fleetpb.Call{Method: session.MethodDelegate, Args: args})
	if err != nil {
		return nil, call.Errorf(call.Internal, "encode the order: %v", err)
	}
	return long, c.session.Start(c.id, c, body)
}

// send streams an order that is too long for a frame. It only logs a failure, because the sub-overlord
// then answers with an error or the session ends.
func (c *hopCall) send(ctx context.Context, long []byte) {
	st, err := c.session.Open(ctx, c.id, streamOrder)
	if err == nil {
		if _, err = st.Write(long); err == nil {
			err = st.Close()
		} else {
			st.CloseWithReason("not sent")
		}
	}
	if err != nil && ctx.Err() == nil {
		c.r.jm.Log.Debug("cannot forward the complete order", "hop", c.hop, "job", c.r.Run.Plan.ID.String(), "error",
			err)
	}
}

// opened accepts a stream of results or live output. It runs on the session's reader goroutine.
func (c *hopCall) opened(s *session.Session, st *session.Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over || s != c.session || c.took[st.Name()] {
		st.CloseWithReason("this stream was not expected")
		return
	}
	switch st.Name() {
	case StreamEvents:
		c.events <- st
		st.Accept()
	case StreamOutput:
		if !c.r.passOn(c, st) {
			return
		}
	default:
		st.CloseWithReason("no such stream")
		return
	}
	c.took[st.Name()] = true
}

// passOn accepts a sub-overlord's stream of live output if the job has a watcher.
func (r *Running) passOn(c *hopCall, st *session.Stream) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := streamKey{c.hop, fmt.Sprintf("%s %d", StreamOutput, c.id)}
	if r.ended || r.live == nil || !r.Run.Plan.Stream {
		st.CloseWithReason("nobody watches")
		return false
	}
	if r.streams == nil {
		r.streams = make(map[streamKey]*session.Stream)
	}
	r.streams[key] = st
	st.Accept()
	r.forwards.Go(func() { r.forwardBelow(c.hop, st) })
	return true
}

// forwardBelow passes the live output of machines behind a sub-overlord to the watcher.
func (r *Running) forwardBelow(hop string, st *session.Stream) {
	in := bufio.NewReader(st)
	for {
		ev, err := readEvent(in, maxPassed)
		if err != nil {
			if !errors.Is(err, io.EOF) {
				r.jm.Log.Debug("live output ended", "hop", hop, "error", err)
				st.CloseWithReason("cannot read the stream")
			}
			return
		}
		out := ev.GetOutput()
		if out == nil || len(out.Data) > outputChunk || out.Stream != "stdout" && out.Stream != "stderr" {
			r.jm.Log.Debug("live output ended", "hop", hop, "error", "received an event that is not live output")
			st.CloseWithReason("the stream does not contain live output")
			return
		}
		switch {
		case r.Run.Routes.Through(out.Machine, hop):
			passed := r.Run.Routes.Flow()
			r.pass(out)
			passed()
		case !r.Run.Routes.Leads(out.Machine, hop):
			r.Run.Routes.NoteForeign(hop, out.Machine)
			st.CloseWithReason("the output is from a machine that was not in the order sent to this sub-overlord")
			return
		default: // the machine has been rerouted
		}
	}
}

// Result implements session.Waiter.
func (c *hopCall) Result(s *session.Session, _ uint64, body []byte) {
	p, err := session.DecodeResult(body)
	switch {
	case err != nil:
		s.Close(call.Invalid, err.Error())
		c.answer <- hopAnswer{err: call.Errorf(call.SessionLost, "%v", err)}
	default:
		c.answer <- hopAnswer{p.Output, c.refusal(call.Code(p.Code), p.Detail)}
	}
}

// refusal converts a sub-overlord's answer to an error, or nil. A code that only this overlord may assign
// becomes NoAnswer.
func (c *hopCall) refusal(code call.Code, detail string) error {
	switch code {
	case call.OK:
		return nil
	case call.Cancelled:
		if c.withdrawn.Load() {
			break
		}
		fallthrough
	case call.NoSession, call.SessionLost, call.NoAnswer, call.Repeated: // these describe the link to the sub-overlord
		return call.Errorf(call.NoAnswer, "it answered %s: %s", code, detail)
	}
	return &call.Error{Code: code, Node: c.hop, Detail: detail}
}

// Lost implements session.Waiter.
func (c *hopCall) Lost(_ *session.Session, _ uint64, err error) {
	c.answer <- hopAnswer{err: call.Errorf(call.SessionLost, "%v", err)}
}

// end unregisters the call and refuses further streams.
func (c *hopCall) end() {
	c.mu.Lock()
	c.over = true
	c.mu.Unlock()
	c.session.Forget(c.id)
	c.r.jm.Table.removeHop(c)
	c.r.waits.forget(c)
	c.r.offline.forget(c)
	select {
	case st := <-c.events:
		st.CloseWithReason("the stream is no longer needed")
	default:
	}
}

// wait passes results to take until the sub-overlord has answered.
func (c *hopCall) wait(ctx context.Context, withdraw <-chan struct{}, take func(job.HopResults)) error {
	var reading *eventReader
	var groups chan job.HopResults
	answered, answer := false, hopAnswer{}
	defer func() {
		if reading != nil {
			reading.stop()
		}
	}()
	for {
		switch {
		case answered && answer.err != nil:
			return answer.err
		case answered && reading == nil:
			return c.takeInline(answer.events, take)
		case answered && groups == nil:
			return streamError(reading.err)
		}
		select {
		case st := <-c.events:
			reading = c.readEvents(st)
			groups = reading.groups
		case g, ok := <-groups:
			if !ok {
				groups = nil
				if err := streamError(reading.err); call.CodeOf(err) == call.NoAnswer {
					_ = c.session.Cancel(c.id, err.Error()) // fails only if the session has ended
					return err
				}
				continue
			}
			take(g)
		case answer = <-c.answer:
			answered = true
			if groups == nil {
				select { // the stream, if any, was opened before the answer
				case st := <-c.events:
					reading = c.readEvents(st)
					groups = reading.groups
				default:
				}
			}
		case <-withdraw:
			withdraw = nil
			c.withdrawn.Store(true)
			_ = c.session.Cancel(c.id, "withdrawn") // if the session has ended, Lost follows
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), job.ErrGivenUp) {
				_ = c.session.Cancel(c.id, context.Cause(ctx).Error())
			}
			return context.Cause(ctx)
		}
	}
}

// takeInline passes the inline results of an answer to take.
func (c *hopCall) takeInline(events []byte, take func(job.HopResults)) error {
	in, told := bufio.NewReaderSize(bytes.NewReader(events), 16), groupReader{scope: c.r.Run.Plan.Scope}
	for {
		g, err := told.next(in)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return call.Errorf(call.NoAnswer, "cannot read its response: %v", err)
		}
		take(g)
	}
}

// streamError converts the error that ended a stream of results to a *call.Error; nil stays nil.
func streamError(err error) error {
	_, closed := errors.AsType[*session.StreamError](err)
	switch {
	case err == nil:
		return nil
	case closed:
		return call.Errorf(call.Unavailable, "its response was interrupted: %v", err)
	case errors.Is(err, errEvent) && call.CodeOf(err) != call.SessionLost:
		return call.Errorf(call.NoAnswer, "cannot read its response: %v", err)
	}
	return call.Errorf(call.SessionLost, "its response was incomplete: %v", err)
}
