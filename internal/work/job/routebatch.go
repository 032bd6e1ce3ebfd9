package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/errtext"
)

var (
	errDeadline    = fmt.Errorf("%w: the timeout has expired", ErrGivenUp)
	errUnconfirmed = fmt.Errorf("%w: the cancellation was not confirmed", ErrGivenUp)
)

// batch is a set of machines whose order goes through one sub-overlord. One goroutine owns it.
type batch struct {
	r     *Run
	w     carrier
	hop   int16
	name  string
	depth int
	at    []int32 // positions in Plan.Machines, ascending
	reach *fleetpb.Branch
	left  map[int32]bool // machines of at that were sent another way, even if a later batch brought them back

	deadline  time.Time // zero: none; see findDeadline
	made      time.Time // when the batch was created
	begun     time.Time // when the order was last sent
	sent      bool      // the sub-overlord may have the order, from this process or an earlier one
	mayRun    bool      // not every attempt was refused at once, so calls may be running
	resent    bool      // the order was resent because the answer was incomplete
	lost      time.Time // when the session was lost; zero: it is up
	cancelled time.Time // when the batch noticed the cancellation; zero: not cancelled
	seen      uint64    // groups of results received
	skipped   bool      // the last attempt asked to skip the groups already seen
}

// behind returns the detail of a result for a machine whose sub-overlord failed.
func behind(hop, why string) string { return errtext.Unreachable + hop + ": " + why }

// own splits ascending positions into those of the batch and the names of the others.
func (b *batch) own(at []int32) (own []int32, others []string) {
	if len(at) > 0 {
		from, _ := slices.BinarySearch(b.at, at[0])
		if slices.Equal(at, b.at[from:min(from+len(at), len(b.at))]) { // the usual case
			return at, nil
		}
	}
	k := 0
	for _, i := range at {
		for k < len(b.at) && b.at[k] < i {
			k++
		}
		if k < len(b.at) && b.at[k] == i {
			own = append(own, i)
		} else {
			others = append(others, b.r.name(int(i)))
		}
	}
	return own, others
}

// holds reports whether a machine still uses this batch's route.
func (b *batch) holds(i int32) bool { return b.r.Routes.via[i].Load() == int32(b.hop) && !b.left[i] }

// rest returns the machines that have no result and still use this route.
func (b *batch) rest() []int32 {
	var out []int32
	for k, i := range b.at {
		if b.r.callState(int(i)) < call.Finished && b.holds(i) {
			if out == nil {
				out = make([]int32, 0, len(b.at)-k)
			}
			out = append(out, i)
		}
	}
	return out
}

// run sends the order until every machine has a result, or ctx ends.
func (b *batch) run(ctx context.Context) {
	for {
		err := b.once(ctx)
		rest := b.rest()
		if len(rest) == 0 || ctx.Err() != nil {
			return
		}
		code, why := call.CodeOf(err), ""
		if e, ok := errors.AsType[*call.Error](err); ok {
			why = e.Detail
		} else if err != nil {
			why = err.Error()
		}
		switch {
		case err == nil && b.skipped && !b.resent: // the sub-overlord's store was replaced
			b.resent, b.seen = true, 0
		case err == nil:
			b.end(rest, call.NoAnswer, behind(b.name, "it returned no result"))
			return
		case errors.Is(err, errDeadline):
			b.late(rest)
			return
		case errors.Is(err, errUnconfirmed):
			b.end(rest, call.NoAnswer, behind(b.name, "cancelled, but it did not confirm"))
			return
		case code == call.Cancelled && !b.r.Cancelled():
			b.r.Routes.finishAll(rest, cancelledBefore(b.name+" received the order: "+why), nil)
			return
		case code == call.Cancelled:
			b.r.vouch(rest...)
			b.r.Routes.finishAll(rest, cancelledBefore(b.name+" received the order"), nil)
			return
		case code == call.NoAnswer:
			b.end(rest, code, behind(b.name, why))
			return
		case code == call.NoSession, code == call.SessionLost, code == call.Unavailable, code == call.Busy && b.r.Plan.Wait:
			if !b.awaitRetry(ctx, rest, code, why) {
				return
			}
			if b.sent {
				b.paceRetry(ctx)
			}
		default:
			b.end(rest, code, b.name+": "+why)
			return
		}
	}
}

// once sends the order and receives the results, without a retry.
func (b *batch) once(life context.Context) error {
	ctx, giveUp := context.WithCancelCause(life)
	defer giveUp(nil)
	go b.enforceDeadline(ctx, giveUp) // ends with this attempt
	for _, i := range b.rest() {      // before the check of cancelled: Cancel closes it before it ends a planned call
		b.r.advance(int(i), call.Sent)
	}
	select {
	case <-b.r.cancelled:
		b.withdrawn()
	default:
	}
	goesOn, withdrawn := b.sent || b.r.earlier.resumed, b.cancelled
	go func() { // ends with this attempt
		select {
		case <-b.r.cancelled:
		case <-ctx.Done():
			return
		}
		if withdrawn.IsZero() {
			withdrawn = time.Now()
		}
		if b.r.awaitDeadline(ctx, time.Now().Add(b.cancelTimeout(goesOn, withdrawn))) {
			giveUp(errUnconfirmed)
		}
	}()
	for i := range b.left { // the request still includes the rerouted machines
		b.r.Routes.markMaybeBegun(i)
	}
	b.skipped = b.seen > 0
	b.begun = time.Now()
	err := b.w.Delegate(ctx, b.name, b.request(), b.r.cancelled, func(g HopResults) { b.take(life, g) })
	b.sent = b.sent || call.CodeOf(err) != call.NoSession
	b.mayRun = b.mayRun || b.sent && call.CodeOf(err) != call.Unavailable
	if time.Since(b.begun) > 2*retryEvery {
		b.lost, b.mayRun = time.Time{}, b.sent // the session was up until now
	}
	return err
}

// cancelTimeout returns how much longer a sub-overlord has to confirm a cancellation. It gives its machines
// confirmTime. If the order waits for machines or is being continued, it also gives disconnected machines
// returnGrace. Repeated session losses do not extend the total.
func (b *batch) cancelTimeout(goesOn bool, withdrawn time.Time) time.Duration {
	hops := time.Duration(b.depth)*time.Second + b.r.Plan.cleanupTime()
	if !goesOn && !b.r.Plan.Wait {
		return confirmTime + hops
	}
	return min(returnGrace+confirmTime, time.Until(withdrawn.Add(2*returnGrace))) + hops
}

// paceRetry spaces out the attempts, in case the sub-overlord loses its session each time it gets the order.
func (b *batch) paceRetry(ctx context.Context) {
	wait := minQueryGap - time.Since(b.begun)
	if !b.deadline.IsZero() {
		wait = min(wait, time.Until(b.r.postpone(b.findDeadline())))
	}
	if wait > 0 {
		pause(ctx, wait, nil)
	}
}

func (b *batch) withdrawn() {
	if b.cancelled.IsZero() {
		b.cancelled = time.Now()
	}
}

// request builds the message for the sub-overlord. The carrier adds Names and Via.
func (b *batch) request() *fleetpb.Delegate {
	d := b.r.Plan.ToDelegate()
	d.LeftOut = ""
	d.Reach, d.Seen, d.Cancel = b.reach, b.seen, !b.cancelled.IsZero()
	d.TimeoutMs = uint64(b.r.remaining(b.findDeadline()).Milliseconds())
	return d
}

// awaitRetry waits until the order can be resent. It returns false if it cannot; the remaining machines have
// then been ended or rerouted, unless ctx has ended.
func (b *batch) awaitRetry(ctx context.Context, rest []int32, code call.Code, why string) bool {
	p := b.r.Plan
	switch code {
	case call.NoSession:
		if b.sent {
			code, why = call.SessionLost, detailLost
		}
	case call.SessionLost:
		why = detailLost
	}
	if b.lost.IsZero() {
		b.lost = time.Now()
	}
	if !b.sent && !b.cancelled.IsZero() {
		b.r.Routes.finishAll(rest, neverSent(), nil)
		return false
	}
	var until time.Time // zero: as long as the deadline allows
	switch {
	case !b.sent && !p.Wait:
		until = later(b.lost, b.r.findReturnEnd(b.w, b.name, b.findDeadline()))
	case !b.sent:
		until = b.r.expiry
	case !b.mayRun && !p.Wait && b.cancelled.IsZero():
		until = later(b.lost.Add(returnGrace), b.r.findReturnEnd(b.w, b.name, b.findDeadline()))
	default:
		until = b.r.awaitedUntil(b.lost, b.cancelled)
	}

	for {
		if rest = b.reroute(ctx, rest, true); len(rest) == 0 {
			return false
		}
		if code == call.SessionLost {
			b.r.noteOffline(until, b.findDeadline(), rest...)
		}
		switch b.await(ctx, until, code) {
		case arrived:
			b.r.forgetOffline(rest...)
			if code == call.NoSession || code == call.SessionLost {
				b.lost = time.Time{}
			}
			return true
		case tooLate:
			b.late(rest)
			return false
		case nobody:
			if b.sent && !await.Closed(b.w.Arrival(b.name)) { // the lost session overrides an earlier refusal
				code, why = call.SessionLost, detailLost
			}
			b.end(rest, code, behind(b.name, why))
			return false
		case stopped:
			return false
		case look:
		}
		switch {
		case b.cancelled.IsZero():
		case !b.sent:
			b.r.Routes.finishAll(rest, neverSent(), nil)
			return false
		default:
			until = b.r.awaitedUntil(b.lost, b.cancelled)
		}
	}
}

// event is the reason why batch.await returned.
type event int

const (
	arrived event = iota
	tooLate       // the deadline has come
	nobody        // the sub-overlord did not return in time
	look          // check for another route, or for a cancellation
	stopped
)

// await waits for the sub-overlord's session or, after a refusal, for the time to retry.
func (b *batch) await(ctx context.Context, until time.Time, code call.Code) event {
	if b.sent {
		until = b.r.postpone(until)
	}
	wait, why := time.Hour, look
	if !b.deadline.IsZero() {
		wait, why = time.Until(b.r.postpone(b.findDeadline())), tooLate
	}
	if d := time.Until(until); !until.IsZero() && d < wait {
		wait, why = d, nobody
	}
	if wait > retryEvery {
		wait, why = retryEvery, look
	}
	arrival := b.w.Arrival(b.name)
	if code == call.Busy || code == call.Unavailable { // connected, but refusing orders
		arrival = nil
		if why == look {
			why = arrived
		}
	}
	if wait <= 0 {
		return why
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	stop := b.r.cancelled
	if !b.cancelled.IsZero() {
		stop = nil
	}
	select {
	case <-ctx.Done():
		return stopped
	case <-arrival:
		return arrived
	case <-stop:
		b.withdrawn()
		return look
	case <-t.C:
		if why == arrived {
			return arrived
		}
		return look // The next call judges the time, since the process may have stalled meanwhile.
	}
}

// late ends the calls of rest, which have passed the deadline.
func (b *batch) late(rest []int32) {
	code, why := call.NoAnswer, "no answer within "+b.r.Plan.Nominal.String()
	if !b.lost.IsZero() {
		code, why = call.SessionLost, detailLost
	}
	b.end(rest, code, behind(b.name, why))
}

// end gives the machines a result on their behalf.
func (b *batch) end(rest []int32, code call.Code, detail string) {
	res := call.Result{Code: code, Detail: detail}
	if neverBegan(res) {
		res.Cause = call.NotDelegated
	}
	b.r.Routes.finishAll(rest, res, nil)
}

// take records a group from the sub-overlord. It drops and notes machines outside the batch.
func (b *batch) take(ctx context.Context, g HopResults) {
	b.seen++
	at, others := b.own(g.At)
	if len(others) > 0 || len(g.Others) > 0 {
		b.r.Routes.note(b.name, slices.Concat(others, g.Others))
	}
	if len(others) > 0 || len(g.Took) != len(at) {
		g.Took = nil
	}
	res := call.Result{Code: g.Code, Cause: g.Cause, Detail: g.Detail, Output: g.Output, Cut: g.Cut}
	if res.Cause == call.NotDelegated { // This sub-overlord has taken the order.
		res.Cause = ""
	}
	if len(g.Took) > 0 {
		res.Took = Micros(slices.Max(g.Took)) // the status depends on whether the call ran
	}
	left := b.acceptedFor(at, res)
	if g.Code == call.NoSession { // another route may reach them
		left = b.reroute(ctx, left, false)
	}
	if len(left) < len(at) {
		g.Took = nil
	}
	b.r.vouch(left...)
	b.r.Routes.finishAll(left, res, g.Took)
}
