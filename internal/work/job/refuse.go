package job

import (
	"context"
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// Refused returns the result of a call that may no longer run, and has not started.
func Refused(why *call.Error) call.Result {
	if why.Code == call.Cancelled {
		return neverSent()
	}
	return call.Result{Code: why.Code, Cause: call.Refused, Detail: ReasonOf(why.Detail) + errtext.NeverStarted}
}

// neverSent returns the result of a call that was cancelled while it was only planned.
func neverSent() call.Result { return cancelledBefore("it was sent") }

func cancelledBefore(what string) call.Result {
	return call.Result{Code: call.Cancelled, Cause: call.Unsent, Detail: errtext.CancelledBefore + what}
}

// RefusalError is the error of a wire that does not send a call, because it may no longer run.
type RefusalError struct{ Why *call.Error }

func (e RefusalError) Error() string { return e.Why.Error() }

// Unwrap returns the reason.
func (e RefusalError) Unwrap() error { return e.Why }

// ReasonOf returns the detail of a refusal without the claim that the call never started.
func ReasonOf(detail string) string { return strings.TrimSuffix(detail, errtext.NeverStarted) }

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

// Skip gives a result to those of some machines whose calls are only planned.
func (r *Run) Skip(machines []string, res call.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, machine := range machines {
		i, ok := r.Plan.index(machine)
		if ok && r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)) {
			r.addLocked(i, res)
		}
	}
}

// mayBeOvertaken reports whether an order with settings was under way before this overlord has made a job of it.
func (p *Plan) mayBeOvertaken() bool {
	hasWaited := p.Part || p.DueUs < p.Created.UnixMicro()
	return len(p.Settings) > 0 && hasWaited
}

// skipSuperseded fails only if ctx ends.
func (r *Run) skipSuperseded(ctx context.Context, w wire, machines []string) error {
	return r.retryWrite(ctx, "the comparison with newer jobs", func() error { return w.SkipSuperseded(ctx, machines) })
}

// HasReached reports whether a machine's call has been sent, or has ended.
func (r *Run) HasReached(machine string) bool {
	i, ok := r.Plan.index(machine)
	return ok && r.callState(i) > call.Planned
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
