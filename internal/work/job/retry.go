package job

import (
	"time"

	"dominion/call"
	"dominion/internal/wire/stream"
)

// retryState tracks a call that is lost, late, refused or waiting for its machine. A call that is answered
// in time has none.
type retryState struct {
	away   bool      // the machine has no session
	orphan bool      // the session that carried the call was lost
	lost   time.Time // when the machine went away
	asked  uint64    // number of the query whose answer counts; 0: none is pending
	more   bool      // the machine reported progress after the query, so the answer may be stale
	heard  time.Time // when the call or a query was last sent
	sent   time.Time // when the call was last resent; zero: never
	retry  time.Time // when to query or resend; zero: on the next event
	end    time.Time // when to give up; zero: at the common deadline
	why    string    // why the call has not started, for display
}

func (d *driver) retryOf(i int) *retryState {
	l := d.retries[i]
	if l == nil {
		l = &retryState{heard: d.sent}
		d.retries[i] = l
	}
	return l
}

// ask queries a machine for the state of its call. A machine without a session is marked as away.
func (d *driver) ask(i int, l *retryState) {
	d.asks++
	l.asked, l.more, l.heard, l.retry = d.asks, false, time.Now(), time.Time{}
	err := d.w.Ask(d.r.name(i), l.asked, !d.cancelled.IsZero())
	if call.CodeOf(err) == call.NoSession {
		d.goneAway(i, l)
		return
	}
	if err != nil {
		l.asked = 0
		d.retry(l, l.heard.Add(retryEvery))
	}
	switch {
	case d.cancelled.IsZero():
		l.end = time.Time{}
	case l.away || l.end.IsZero(): // each reconnect extends the wait, up to a limit
		d.endAt(l, earlier(l.heard.Add(confirmTime), d.cancelled.Add(2*returnGrace)).Add(d.r.Plan.cleanupTime()))
	}
	l.away = false
	d.r.forgetOffline(int32(i))
	d.scheduleSilenceCheck()
}

// scheduleSilenceCheck schedules a search for lost answers, unless one is scheduled.
func (d *driver) scheduleSilenceCheck() {
	if d.silenceCheck.IsZero() {
		d.silenceCheck = time.Now().Add(AskEvery)
	}
}

func (d *driver) goneAway(i int, l *retryState) {
	l.asked = 0
	if !l.away {
		l.away, l.lost = true, time.Now()
	}
	d.endAt(l, d.r.awaitedUntil(l.lost, d.cancelled))
	d.r.noteOffline(l.end, d.findDeadline(i), int32(i))
}

// awaitedUntil returns how long to wait for a machine or sub-overlord that has the call and lost its session; zero: the
// common deadline. cancelled is when the job was cancelled, or zero.
func (r *Run) awaitedUntil(lost, cancelled time.Time) time.Time {
	p := r.Plan
	patient := p.Wait || r.earlier.resumed
	switch {
	case !cancelled.IsZero() && patient:
		return later(lost, cancelled).Add(returnGrace)
	case !cancelled.IsZero():
		return cancelled.Add(confirmTime)
	case p.Timeout > 0 && (p.Restarts || p.Wait):
		return time.Time{}
	case p.Wait:
		return later(lost.Add(maxOffline), r.expiry.Add(returnGrace))
	case stream.Opens(p.Order.Method): // A terminal or tunnel does not outlive its connection.
		return lost.Add(returnGrace)
	}
	return lost.Add(maxOffline)
}

// handleUpdates handles the events in the inbox.
func (d *driver) handleUpdates() {
	for i, u := range d.r.inbox.takeUpdates() {
		if d.r.callState(i) >= call.Finished {
			delete(d.retries, i)
			continue
		}
		if !d.has(i) { // its stage has not begun
			continue
		}
		l := d.retryOf(i)
		if u.refused != "" {
			l.why = u.refused
			d.retry(l, d.afterRefusal())
		}
		if u.answer.Number != 0 && u.answer.Number == l.asked {
			l.asked = 0
			d.answered(i, l, u.answer)
		}
		if u.lost {
			l.orphan = true
		}
		switch {
		case u.rerouted:
			if d.planAgain(i, d.r.name(i)) {
				d.resend(i, l)
			}
		case d.r.callState(i) >= call.Finished:
			delete(d.retries, i)
		case u.arrived && d.r.callState(i) == call.Planned:
			l.away = false
			d.resend(i, l)
		case d.r.callState(i) == call.Planned:
		case u.arrived || u.lost:
			d.ask(i, l)
		case u.query && l.asked != 0:
			l.more = true
		case u.query, l.more && l.asked == 0:
			l.more = false
			d.askSoon(i, l)
		}
	}
}

// afterRefusal returns when to query a machine that refused its call temporarily.
func (d *driver) afterRefusal() time.Time {
	if !d.cancelled.IsZero() {
		return time.Now()
	}
	return time.Now().Add(retryEvery)
}

// askSoon is ask with a rate limit, for queries that the machine itself triggers.
func (d *driver) askSoon(i int, l *retryState) {
	if soon := l.heard.Add(minQueryGap); time.Now().Before(soon) {
		d.retry(l, soon)
		return
	}
	d.ask(i, l)
}

// answered handles a machine's answer to a query. DeliverAnswer has already delivered a finished result.
// After any other error, querySilent asks again.
func (d *driver) answered(i int, l *retryState, a Answer) {
	switch {
	case a.Err == nil && a.State == Running:
	case a.Err == nil && a.State == None:
		d.handleUnknownCall(i, l, a.Birth)
	case call.CodeOf(a.Err) == call.SessionLost || call.CodeOf(a.Err) == call.NoSession:
		l.orphan = true
		d.askSoon(i, l)
	case call.CodeOf(a.Err) == call.Busy:
		d.askSoon(i, l)
	}
}

// handleUnknownCall handles a machine that has no record of the call.
func (d *driver) handleUnknownCall(i int, l *retryState, birth time.Time) {
	p, name, now := d.r.Plan, d.r.name(i), time.Now()
	if p.mustRemember(birth) {
		d.r.vouch(int32(i))
	}

	res := call.Result{Machine: name}
	switch {
	case !p.Read && birth.After(p.Created):
		res.Code = call.Unknown
		res.Detail = "the machine's journal was lost after the order was issued; whether the call ran is not known"
		if d.r.restored != nil {
			res = asUnknown(res)
		}
	case !d.cancelled.IsZero():
		res = cancelledBefore("the machine received the call")
	case !now.Before(d.r.expiry):
		res.Code, res.Detail = call.Expired, d.expired(l)
	case now.Sub(l.sent) < retryEvery:
		d.retry(l, l.sent.Add(retryEvery))
		return
	default:
		if d.planAgain(i, name) {
			l.sent = now
			d.resend(i, l)
		}
		return
	}
	d.r.finish(i, res)
}

func (d *driver) expired(l *retryState) string {
	s := "the order expired at " + d.r.Plan.Order.Expiry.UTC().Format(time.RFC3339) + ", before the call could start"
	if l.why != "" {
		s += ": " + l.why
	}
	return s
}

// lookLate handles the entries of retries that are due.
func (d *driver) lookLate(now time.Time) {
	for i, l := range d.retries {
		l.end = d.r.postpone(l.end)
		switch at := d.r.callState(i); {
		case at >= call.Finished:
			delete(d.retries, i)
			continue
		case !l.end.IsZero() && !now.Before(l.end):
			d.end(i, l)
			delete(d.retries, i)
			continue
		case l.retry.IsZero() || now.Before(l.retry):
		case at == call.Planned:
			d.resend(i, l)
		default:
			d.ask(i, l)
		}
		for _, t := range [...]time.Time{l.end, l.retry} {
			if !t.IsZero() {
				d.wakeAt(t)
			}
		}
	}
	if soon := now.Add(minScanGap); !d.next.IsZero() && d.next.Before(soon) {
		d.next = soon
	}
}

// end gives up on a call whose machine did not return, or did not confirm the cancellation.
func (d *driver) end(i int, l *retryState) {
	res := call.Result{Machine: d.r.name(i), Code: call.SessionLost, Detail: detailLost}
	if !l.away {
		res.Code, res.Detail = call.NoAnswer, "cancelled, but the machine did not confirm within "+confirmTime.String()
	}
	if d.r.finish(i, d.r.findOverdue(res)) && !l.away {
		d.w.Cancel(res.Machine)
	}
}
