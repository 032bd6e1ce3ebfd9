package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
)

const (
	confirmTime = 5 * time.Second       // wait for calls to confirm a cancellation
	returnGrace = 30 * time.Second      // wait for a peer after a cancellation, the expiry or a refusal
	maxOffline  = 30 * time.Minute      // wait for an offline machine whose call may still run
	retryEvery  = 5 * time.Second       // between attempts when a machine refuses a call temporarily
	minQueryGap = time.Second           // minimum gap between two queries that the machine itself triggers
	minScanGap  = 50 * time.Millisecond // minimum gap between two scans of the late calls
)

// AskEvery is how long a connected machine may stay silent before it is asked for the state of its call.
// The query recovers a result that got lost.
const AskEvery = 10 * time.Second

// Details of the results that the overlord gives in place of a machine.
const (
	detailLost       = "the connection closed before the result arrived; whether the call ran is not known"
	detailMayHaveRun = "the call may have run through a route that failed; the second route reported: "
)

// driver sends the calls of one run and follows up the late ones. One goroutine owns it.
type driver struct {
	r            *Run
	w            wire
	of           []int32   // positions of its machines, ascending; nil: all
	begun        time.Time // when its calls were sent; in a resumed job, by an earlier process
	start        time.Time
	deadline     time.Time // of the calls that have not waited; zero: none
	nextGiveUp   time.Time // when the next call may have passed its deadline; zero: never
	expiry       time.Time // for waiting calls to start; zero: no call waits, or it has passed
	confirm      time.Time // for calls to confirm the cancellation; zero: not cancelled, or it has passed
	cancelled    time.Time // zero: not cancelled
	sent         time.Time // when all calls had been sent
	silenceCheck time.Time // when to look for lost answers; zero: no call is in flight
	next         time.Time // the earliest time at which an entry of retries is due; zero: none
	retries      map[int]*retryState
	asks         uint64
	moved        map[int16][]int32 // rerouted machines by sub-overlord, until move sends their order
	part         []byte
	timer        *time.Timer
}

func (r *Run) newDriver(w wire, of []int32, begun time.Time) *driver {
	d := &driver{r: r, w: w, of: of, begun: begun, start: time.Now(), retries: make(map[int]*retryState), part: make([]byte, 0, 1024)}
	d.limits()
	d.nextGiveUp = d.deadline
	return d
}

// drive sends the calls and follows them up until done is closed. It resends or queries a call whose
// session was lost, and ends the calls that are late or cancelled.
func (d *driver) drive(ctx context.Context, done <-chan struct{}) {
	if d.r.earlier.resumed {
		d.resume()
	} else {
		d.sendAll(ctx)
	}
	d.move(ctx)
	d.sent = time.Now()
	d.silenceCheck = d.sent.Add(AskEvery)
	d.timer = time.NewTimer(d.untilNextTimer())
	defer d.timer.Stop()
	for cancelled, exceeded := d.r.cancelled, d.r.exceeded(); ; {
		select {
		case <-done:
			return
		case <-exceeded:
			exceeded = nil
			d.r.leaveOut(d.r.leftOut())
		case <-ctx.Done():
			return
		case <-cancelled:
			cancelled = nil
			d.cancel()
		case <-d.r.inbox.ready:
			d.handleUpdates()
		case <-d.timer.C:
			d.handleTimers()
		}
		d.move(ctx)
		d.timer.Reset(d.untilNextTimer())
	}
}

// limits sets the expiry, by which calls must start, and the deadline, by which they must end.
func (d *driver) limits() {
	p := d.r.Plan
	from := d.begun
	if p.Wait {
		d.expiry, from = d.r.expiry, d.r.expiry
	}

	switch {
	case p.Timeout == 0:
	case d.r.earlier.resumed: // The call may have run while the overlord was down.
		d.deadline = later(from.Add(p.Timeout), d.start.Add(returnTime))
	case p.Wait:
		d.deadline = from.Add(p.Timeout)
	default:
		d.deadline = d.start.Add(p.Timeout)
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// pickSooner is earlier for limits, of which zero means none.
func pickSooner(a, b time.Time) time.Time {
	if a.IsZero() || b.IsZero() {
		return later(a, b)
	}
	return earlier(a, b)
}

// untilNextTimer returns the time until the next event is due.
func (d *driver) untilNextTimer() time.Duration {
	wait := time.Hour
	for _, t := range [...]time.Time{d.nextGiveUp, d.expiry, d.confirm, d.silenceCheck, d.next} {
		if !t.IsZero() {
			wait = min(wait, time.Until(t))
		}
	}
	return max(wait, 0)
}

// machines yields the position and name of each of the driver's machines.
func (d *driver) machines(yield func(i int, name string) bool) {
	all := d.r.Plan.Machines()
	if d.of == nil {
		for i, name := range all {
			if !yield(i, name) {
				return
			}
		}
	}
	for _, i := range d.of {
		if !yield(int(i), all[i]) {
			return
		}
	}
}

// has reports whether machine i belongs to this driver.
func (d *driver) has(i int) bool {
	if d.of == nil {
		return true
	}
	_, ok := slices.BinarySearch(d.of, int32(i))
	return ok
}

// sendAll sends the calls that do not go through a sub-overlord.
func (d *driver) sendAll(ctx context.Context) {
	exceeded := d.r.exceeded()
	for i, name := range d.machines {
		select {
		case <-ctx.Done():
			return
		case <-d.r.cancelled:
			return
		case <-exceeded:
			return
		default:
		}
		if !d.r.Routes.isDelegated(i) {
			d.send(i, name, false)
		}
	}
}

// resume sends the calls that were never sent, and queries the other machines that have no result.
func (d *driver) resume() {
	for i := range d.machines {
		if d.r.callState(i) >= call.Finished || d.r.Routes.isDelegated(i) {
			continue
		}
		if d.r.callState(i) == call.Planned {
			d.sendFirst(i)
			continue
		}
		l := d.retryOf(i)
		l.orphan = true
		d.ask(i, l)
	}
}

// sendFirst sends a call that no earlier process sent, perhaps long after the order was given. If the
// order is cancelled or has expired, the call gets a result that shows it never began.
func (d *driver) sendFirst(i int) {
	p, name := d.r.Plan, d.r.name(i)
	switch {
	case await.Closed(d.r.cancelled):
		d.r.finish(i, neverSent())
	case time.Now().Before(d.r.expiry):
		d.send(i, name, false)
	default:
		d.r.finish(i, call.Result{Machine: name, Code: call.NoSession, Detail: "it did not connect before the order expired at " + p.Order.Expiry.UTC().Format(time.RFC3339)})
	}
}

// remaining returns the timeout for a call or a delegation that is sent now; zero means no limit. The grace after a
// restart or a stall never gives it more than the order's timeout.
func (r *Run) remaining(deadline time.Time) time.Duration {
	p := r.Plan
	if p.Timeout == 0 {
		return 0
	}

	left := p.Timeout
	if !p.Wait {
		left = min(left, max(time.Until(r.postpone(deadline)), 0))
	}
	return max(left-margin(p.Timeout), time.Millisecond)
}

// send sends a planned call; again marks a repeat. A call that cannot be sent is finished, unless the
// order waits for machines and the failure is temporary, or the machine is about to return: then it stays planned.
func (d *driver) send(i int, name string, again bool) {
	r := d.r
	if !r.advance(i, call.Sent) { // before sending: the answer may arrive before Send returns
		return // cancelled
	}
	shared, part := r.Plan.Call(i, r.remaining(d.findDeadline(i)), d.part)
	err := d.w.Send(name, again, shared, d.appendAge(part, name))
	if err == nil {
		return
	}
	if refusal, ok := errors.AsType[RefusalError](err); ok {
		r.finish(i, Refused(refusal.Why))
		return
	}

	code, detail := call.CodeOf(err), call.DetailOf(err)
	if code == call.NoSession && d.tryOtherRoute(i) {
		return
	}
	passing := code == call.NoSession || code == call.Busy || code == call.Unavailable
	var until time.Time
	switch {
	case passing && r.Plan.Wait:
		until = r.expiry
	case code == call.NoSession:
		until = r.findReturnEnd(d.w, name, d.findDeadline(i))
	}
	if !time.Now().Before(until) {
		r.finish(i, call.Result{Machine: name, Code: code, Detail: detail})
		return
	}
	d.expiry = later(d.expiry, until)
	l := d.retryOf(i)
	l.why, l.orphan, l.away = detail, false, code == call.NoSession
	if errors.Is(err, ErrHeld) {
		d.retry(l, d.r.Plan.NextLook())
	} else if code != call.NoSession {
		d.retry(l, time.Now().Add(retryEvery))
	}
	d.planAgain(i, name)
}

// planAgain resets a sent call to planned. It returns false if the call or the job has ended.
func (d *driver) planAgain(i int, name string) bool {
	if !d.r.resetToPlanned(i) {
		return false
	}
	select {
	case <-d.r.cancelled: // Cancel may have skipped the call while it was marked as sent
		d.r.finish(i, neverSent())
		return false
	case <-d.r.exceeded():
		res := d.r.leftOut()
		res.Machine = name
		d.r.finish(i, res)
		return false
	default:
		return true
	}
}

// wakeAt makes sure that the timer fires no later than t.
func (d *driver) wakeAt(t time.Time) {
	d.next = pickSooner(d.next, t)
}

func (d *driver) retry(l *retryState, t time.Time) {
	l.retry = t
	d.wakeAt(t)
}

func (d *driver) endAt(l *retryState, t time.Time) {
	l.end = t
	if !t.IsZero() {
		d.wakeAt(t)
	}
}

// resend sends a planned call that was lost or had to wait.
func (d *driver) resend(i int, l *retryState) {
	l.heard, l.orphan, l.retry, l.end = time.Now(), false, time.Time{}, time.Time{}
	d.scheduleSilenceCheck()
	d.send(i, d.r.name(i), !l.sent.IsZero())
}

// cancel tells every machine that has the call to stop it. Run.Cancel has ended the planned calls.
func (d *driver) cancel() {
	d.cancelled = time.Now()
	d.confirm = d.cancelled.Add(confirmTime + d.r.Plan.cleanupTime())
	for i, name := range d.machines {
		if d.r.callState(i) >= call.Finished || d.r.Routes.isDelegated(i) {
			continue
		}
		switch l := d.retries[i]; {
		case l == nil || !l.orphan && !l.away && l.retry.IsZero():
			d.w.Cancel(name)
		case l.away:
			d.goneAway(i, l)
		default: // the call came on an earlier session, or was refused
			d.ask(i, l)
		}
	}
}

// handleTimers handles the timers that are due.
func (d *driver) handleTimers() {
	now := time.Now()
	d.confirm = d.r.postpone(d.confirm)
	due := func(t *time.Time) bool {
		if t.IsZero() || now.Before(*t) {
			return false
		}
		*t = time.Time{}
		return true
	}
	if due(&d.expiry) {
		d.expire()
	}
	if due(&d.nextGiveUp) {
		d.giveUp(now)
	}
	if due(&d.confirm) {
		d.unconfirmed()
	}
	if due(&d.silenceCheck) {
		d.querySilent(now)
	}
	if due(&d.next) {
		d.lookLate(now)
	}
}

// querySilent queries the machines that have been silent for AskEvery.
func (d *driver) querySilent(now time.Time) {
	if d.r.Plan.Order.Early(now) {
		d.silenceCheck = d.r.Plan.NextLook().Add(AskEvery)
		return
	}
	flying := false
	for i := range d.machines {
		if at := d.r.callState(i); at == call.Planned || at >= call.Finished || d.r.Routes.isDelegated(i) {
			continue
		}
		l := d.retries[i]
		if l != nil && l.away {
			continue
		}
		flying = true
		if l = d.retryOf(i); now.Sub(l.heard) >= AskEvery && l.retry.IsZero() {
			d.ask(i, l)
		}
	}
	if flying {
		d.silenceCheck = now.Add(AskEvery / 2)
	}
}

// expire ends the calls that still wait for their machines when the order expires, or their time to return is over.
func (d *driver) expire() {
	for i, name := range d.machines {
		if d.r.callState(i) != call.Planned || d.r.Routes.isDelegated(i) {
			continue
		}
		l := d.retryOf(i)
		res := call.Result{Machine: name, Code: call.Expired, Detail: d.expired(l)}
		if l.away {
			res.Code, res.Detail = call.NoSession, l.why
		}
		d.r.finish(i, res)
	}
}

// unconfirmed ends the calls of connected machines that did not confirm the cancellation. The other calls
// have their own deadline in retryState.end.
func (d *driver) unconfirmed() {
	for i := range d.machines {
		if d.r.callState(i) >= call.Finished || d.r.Routes.isDelegated(i) {
			continue
		}
		if l := d.retryOf(i); l.end.IsZero() {
			d.end(i, l)
		}
	}
}

// giveUp ends every call that has passed its deadline, and tells its machine to stop.
func (d *driver) giveUp(now time.Time) {
	detail := "no answer within " + d.r.Plan.Nominal.String()
	for i, name := range d.machines {
		if d.r.callState(i) >= call.Finished {
			continue
		}

		deadline := d.r.postpone(d.findDeadline(i))
		if d.r.endings.has(name) {
			deadline = deadline.Add(endingTime + d.r.Plan.cleanupTime())
		}
		if now.Before(deadline) {
			d.nextGiveUp = pickSooner(d.nextGiveUp, deadline)
			continue
		}
		if d.r.Routes.isDelegated(i) { // Its batch gives up. Until now, it could have handed the call back.
			continue
		}

		res := call.Result{Machine: name, Code: call.NoAnswer, Detail: detail}
		if l := d.retries[i]; l != nil && l.away {
			res.Code, res.Detail = call.SessionLost, detailLost
		}
		if d.r.finish(i, d.r.findOverdue(res)) {
			d.w.Cancel(name)
		}
	}
}

// margin returns how much shorter a machine's timeout is than the overlord's. It lets the machine report
// the timeout itself, even over a long route or with a slow disk.
func margin(timeout time.Duration) time.Duration {
	return min(max(timeout/10, 20*time.Millisecond), time.Second)
}
