package agent

import (
	"crypto/x509"
	"maps"
	"slices"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/steps"
	"dominion/module"
)

// MayRun returns why an operator's work, which came by an overlord, may not run on this machine now, or nil. It is
// asked before every start, and for all waiting work when one of its grounds changes. The error is a *call.Error.
func (a *Agent) MayRun(overlord string, signer *x509.Certificate, claim roster.Claim, r policy.Request) error {
	list := a.verifier.revocations()
	if reason, revoked := list.Revoked(signer); revoked {
		return call.Errorf(call.Revoked, "the certificate of operator/%s was revoked while the call waited: %s",
			r.Who.Name, reason)
	}
	if a.ownChain != nil { // The revocation of a sub-overlord names the CA that signed its machines.
		if reason, revoked := list.Revoked(a.ownChain(overlord)...); revoked {
			return call.Errorf(call.Revoked, "this machine or overlord/%s was revoked: %s", overlord, reason)
		}
	}
	a.mu.Lock()
	dismissed := maps.Clone(a.dismissed)
	a.mu.Unlock()
	for by, reason := range dismissed {
		if by == overlord || a.shares(by, overlord) {
			return call.Errorf(call.Revoked, "this machine or overlord/%s was revoked: %s", overlord, reason)
		}
	}
	return a.verifier.allowed(claim, r, a.verifier.name)
}

// MayRunCall is MayRun for a call.
func (a *Agent) MayRunCall(w *Work) error {
	return a.MayRun(w.overlord, w.verdict.cert, w.verdict.claim, w.verdict.request(a.now()))
}

// mayStart is MayRunCall with the machine's own maintenance. A list asks it before each step.
func (a *Agent) mayStart(w *Work) error {
	if err := a.MayRunCall(w); err != nil || !w.YieldsToMaintenance() {
		return err
	}
	return a.CheckMaintenance(a.now())
}

// Dismiss drops the waiting work of an overlord that has revoked this machine, or was itself revoked. It holds until
// that overlord has a session again.
func (a *Agent) Dismiss(overlord, reason string) {
	a.mu.Lock()
	if a.dismissed == nil {
		a.dismissed = make(map[string]string)
	}
	a.dismissed[overlord] = reason
	a.mu.Unlock()
	a.Review()
	for _, part := range a.parts {
		if part.Dismissed != nil {
			part.Dismissed(overlord)
		}
	}
}

// Review ends the waiting calls, the streams, the reads and the parts' work that may no longer run.
func (a *Agent) Review() {
	for _, part := range a.parts {
		if part.Review != nil {
			part.Review()
		}
	}
	timed := a.schedule.all() // Calls move from the schedule to the pool, so this order misses none.
	queued, active := a.workers.all()
	for _, w := range slices.Concat(timed, queued, active) {
		if err := a.MayRunCall(w); err != nil {
			a.refuse(w, err)
		}
	}
}

// refuse ends a call unless it is a command or a change that has started. w may be nil.
func (a *Agent) refuse(w *Work, why error) {
	if w != nil && !a.StopSteps(w, why, true) {
		a.drop(w, why, w.explainInterruption(why))
	}
}

// StopWithCleanup stops a call for a maintenance, a freeze or a restore. If a step has run, those with always follow,
// for steps.CleanupTime in all. Only the code call.Cancelled interrupts what runs. It undoes no final stop, and the
// machine's own checks still come before each step. w may be nil.
func (a *Agent) StopWithCleanup(w *Work, why error) {
	if w != nil && !a.stopList(w, why, steps.Stop{Limited: true}) {
		a.drop(w, why, w.explainInterruption(why))
	}
}

// explainInterruption returns the error with which a stop ends the call after its start, or nil if the call goes on.
// A stream and a read never go on, because they let their operator do or see new things.
func (w *Work) explainInterruption(why error) error {
	code := call.CodeOf(why)
	switch {
	case code == call.Cancelled, stream.Opens(w.verdict.order.Method):
		return why
	case w.verdict.method.Effect() == module.Read:
		return &call.Error{Code: code, Detail: job.ReasonOf(call.DetailOf(why))}
	}
	return nil
}

// cancel ends a waiting or running call. w may be nil.
func (a *Agent) cancel(w *Work) {
	if w != nil && !a.StopSteps(w, errWithdrawnCall, false) {
		a.drop(w, errWithdrawnCall, errWithdrawnCall)
	}
}

var errWithdrawnCall = call.Errorf(call.Cancelled, errtext.Withdrawn)

// drop answers a waiting call before it returns. It ends a running one with ifStarted, unless that is nil.
func (a *Agent) drop(w *Work, why, ifStarted error) {
	if a.schedule.withdraw(w) || a.workers.withdraw(w, why, ifStarted) {
		a.logOrder("order dropped", w, "why", why.Error())
		a.finish(w, Failure(why))
	}
}

// MayTakeName reports whether this machine's policy would allow a running order under another name too.
func (a *Agent) MayTakeName(job call.JobID, name string) bool {
	w := a.workers.find(job)
	return w != nil && a.verifier.allowed(w.verdict.claim, w.verdict.request(a.now()), name) == nil
}

// YieldsToMaintenance reports whether a maintenance keeps the call away.
func (w *Work) YieldsToMaintenance() bool {
	if s := w.verdict.steps; s != nil {
		return s.Yielding != ""
	}
	return maintenance.Stops(w.verdict.order.Method, w.verdict.method.Effect() == module.Read)
}
