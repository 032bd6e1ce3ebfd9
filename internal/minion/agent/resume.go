package agent

import (
	"cmp"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// Limits on announcing results that wait for the overlord.
const (
	maxAnnounced = 4000 // jobs after HELLO; the overlord asks for any others itself
	maxAckJobs   = 1000 // in one ACK; 18 KB
)

// bornMs returns the journal's birth for HELLO, or 0.
func (a *Agent) bornMs() int64 {
	if birth := a.states.Birth(); !birth.IsZero() {
		return birth.UnixMilli()
	}
	return 0
}

// takeBirth stores the overlord's time as the journal's birth, unless one is set. The overlord sends the
// time of its HELLO, so a time that disagrees with this clock is refused. A birth in the past would let an
// order run twice, and one in the future would block all orders for a long time.
func (l *Link) takeBirth() {
	a := l.agent
	if l.birth.IsZero() || !a.states.Birth().IsZero() {
		return
	}
	now := a.now()
	if at := now.Add(-time.Since(l.since)); skewed(at.Sub(l.birth)) {
		if !l.doubted {
			a.log.Warn("the journal start time from the overlord does not match this machine's clock; refusing "+
				"orders that make changes", "overlord", l.peer,
				"told", stamp(l.birth), "clock", stamp(at))
		}
		l.doubted = true
		return
	}
	if err := a.states.setBirth(l.birth); err != nil {
		a.log.Error("cannot save the start time of the journal yet", "error", err)
		return
	}
	a.log.Info("journal begun", "birth", stamp(l.birth), "overlord", l.peer)
}

// replace stops this session from accepting calls. It waits for a call that is being verified.
func (l *Link) replace() {
	l.gate.Lock()
	defer l.gate.Unlock()
	l.replaced = true
}

// waitingOf returns the jobs of an overlord that have not started, or whose next step follows a restart.
func (a *Agent) waitingOf(overlord string) (out []call.JobID) {
	queued, active := a.workers.all()
	resumed := slices.DeleteFunc(active, func(w *Work) bool { return !w.isResumed() })
	for _, w := range slices.Concat(a.schedule.all(), queued, resumed) {
		if w.overlord == overlord && !schedules.IsRun(w.verdict.order.Job) {
			out = append(out, w.verdict.order.Job)
		}
	}
	return out
}

// announce tells the overlord which jobs it should ask about.
func (l *Link) announce(jobs []call.JobID) {
	for len(jobs) > 0 {
		n := min(len(jobs), maxAckJobs)
		ack := &fleetpb.Ack{State: fleetpb.Ack_FINISHED, Jobs: make([][]byte, n)}
		for i := range n {
			ack.Jobs[i] = jobs[i][:]
		}
		if err := l.session.Ack(0, ack); err != nil {
			return // the session is over; the next one announces them
		}
		jobs = jobs[n:]
	}
}

// statesOfOwnJob returns the callStates of a job that this overlord, or one that shares its store, has sent, or nil.
func (l *Link) statesOfOwnJob(job call.JobID) callStates {
	k, owner := l.agent.states.holding(job)
	if k == nil || owner != l.peer && !l.agent.shares(l.peer, owner) {
		return nil
	}
	return k
}

// brought is statesOfOwnJob, but also finds jobs that another overlord sent first. Only that other overlord may
// release their results.
func (l *Link) brought(job call.JobID) callStates {
	if k := l.statesOfOwnJob(job); k != nil {
		return k
	}
	if k, _ := l.agent.states.holding(job); k != nil && l.agent.states.broughtBy(job, l.peer) {
		return k
	}
	return nil
}

// withdraw cancels or refuses a job if args ask for that. It leaves invalid arguments for job to refuse.
func (l *Link) withdraw(args []byte) {
	var in session.JobArgs
	if err := DecodeArgs(args, &in); err != nil || !in.Cancel && in.Refuse == nil {
		return
	}
	id, err := call.ParseJobID(in.Job)
	if err != nil || l.brought(id) == nil {
		return
	}
	w := cmp.Or(l.agent.schedule.find(id), l.agent.workers.find(id))
	switch {
	case in.Cancel && w == nil:
		l.wg.Go(func() { l.agent.cancelRestartOf(id) })
	case in.Cancel && in.Refuse == nil && in.Cleanup:
		l.agent.StopWithCleanup(w, errWithdrawnCall)
	case in.Cancel:
		if w != nil && in.Refuse != nil {
			l.agent.StopSteps(w, call.Errorf(call.Cancelled, "%s", truncate.Line(in.Refuse.Detail, maxDetail)), true)
		}
		l.agent.cancel(w)
	case call.Code(in.Refuse.Code) == call.Revoked:
		l.agent.refuse(w, &call.Error{Code: call.Revoked, Detail: truncate.Line(in.Refuse.Detail, maxDetail)})
	case in.Cleanup:
		l.agent.StopWithCleanup(w, &call.Error{Code: call.Denied, Detail: truncate.Line(in.Refuse.Detail, maxDetail)})
	default: // An overlord must not choose a code that says that the call ran.
		l.agent.refuse(w, &call.Error{Code: call.Denied, Detail: truncate.Line(in.Refuse.Detail, maxDetail)})
	}
}

// job returns the state of a job, and first bars it if args ask for that; see also withdraw.
func (l *Link) job(args []byte) (session.JobResult, error) {
	var in session.JobArgs
	if err := DecodeArgs(args, &in); err != nil {
		return session.JobResult{}, err
	}
	id, err := call.ParseJobID(in.Job)
	if err != nil {
		return session.JobResult{}, call.Errorf(call.Invalid, "%v", err)
	}
	if in.Bar {
		l.agent.barOrder(l.peer, id)
	}

	k := l.brought(id)
	if k == nil {
		return session.JobResult{State: session.JobNone}, nil
	}
	state, r, err := k.Find(id)
	switch {
	case err != nil:
		return session.JobResult{}, err
	case state == 0: // forgotten since brought found it
		return session.JobResult{State: session.JobNone}, nil
	case state != call.Finished:
		return l.subscribeToWait(id), nil
	}
	return session.JobResult{State: session.JobFinished, Code: r.Code, Detail: r.Detail, TookUs: r.TookUs, Output: r.Output}, nil
}
