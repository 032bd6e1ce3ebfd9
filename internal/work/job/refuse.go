package job

import (
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// Refused returns the result of a call that may no longer run, and has not started.
func Refused(why *call.Error) call.Result {
	if why.Code == call.Cancelled {
		return call.Result{Code: why.Code, Detail: detailNeverSent}
	}
	return call.Result{Code: why.Code, Detail: ReasonOf(why.Detail) + errtext.NeverStarted}
}

// ReasonOf returns the detail of a refusal without the claim that the call never started.
func ReasonOf(detail string) string { return strings.TrimSuffix(detail, errtext.NeverStarted) }

// IsRefused reports whether Refused made a result. Such a result says nothing about the order, so a rollout does
// not count it as a failure.
func IsRefused(code call.Code, detail string) bool {
	return call.StatusOf(code) == call.DidFail && strings.HasSuffix(detail, errtext.NeverStarted)
}

// Refuse ends the call of a machine if it is only planned, and reports whether it did.
func (r *Run) Refuse(machine string, why *call.Error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, ok := r.Plan.index(machine)
	if !ok || !r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)) {
		return false
	}
	res := Refused(why)
	if res.Machine = machine; r.Routes.mayHaveBegunLocked(i) {
		res = asMaybeBegun(res)
	}
	r.addLocked(i, res)
	return true
}

// End gives a machine a result on its behalf, unless it has one.
func (r *Run) End(machine string, res call.Result) {
	if i, ok := r.Plan.index(machine); ok {
		res.Machine = machine
		r.finish(i, res)
	}
}

// SetOverdue sets the result that a machine gets when the wait for it is over.
func (r *Run) SetOverdue(res call.Result) { r.overdue.Store(res.Machine, res) }

// findOverdue returns that result in place of silent, if one is set, and no cancellation has cut the wait short.
func (r *Run) findOverdue(silent call.Result) call.Result {
	if res, ok := r.overdue.Load(silent.Machine); ok && !r.Cancelled() {
		return res.(call.Result)
	}
	return silent
}

// Pending reports whether a machine of the job has no result yet.
func (r *Run) Pending(machine string) bool {
	i, ok := r.Plan.index(machine)
	return ok && r.callState(i) < call.Finished
}
