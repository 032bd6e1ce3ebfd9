package jobs

import (
	"context"
	"slices"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/truncate"
	"dominion/internal/work/job"
	"dominion/target"
)

// MaxRefusals bounds the reasons in one message of the parent.
const MaxRefusals = 64

// Inherit applies the refusals of the parent to a job that came from it, and reports whether one was new.
func (r *Running) Inherit(refusals []*fleetpb.Refusal) (hasNews bool) {
	for _, f := range refusals {
		at, _, err := r.Run.Plan.Find(f.Machines)
		code := call.Code(f.Code)
		isPlainCancellation := code == call.Cancelled && f.Detail != recheck.ErrHalted.Detail && !f.Cleanup
		if err != nil || isPlainCancellation {
			continue
		}
		if code != call.Revoked && code != call.Cancelled {
			code = call.Denied
		}
		machines := make([]string, len(at))
		for k, i := range at {
			machines[k] = r.Run.Plan.Machines()[i]
		}
		why := &call.Error{Code: code, Detail: truncate.Line(f.Detail, maxReason)}
		if r.refuse(recheck.Refusal{Machines: machines, Why: why, AllowsCleanup: f.Cleanup}) {
			hasNews = true
		}
	}
	if len(refusals) > 0 {
		r.jm.keepStops()
	}
	return hasNews
}

// TakeRefusals is Inherit for a job that has begun. It records new refusals, so that machines witness them. If the
// store fails, it returns an error and keeps trying.
func (r *Running) TakeRefusals(ctx context.Context, refusals []*fleetpb.Refusal) error {
	hasNews := r.Inherit(refusals)
	hasOwnRecord := func(f *fleetpb.Refusal) bool { return call.Code(f.Code) == call.Cancelled }
	if !hasNews || slices.ContainsFunc(refusals, hasOwnRecord) {
		return nil
	}

	record := &auditpb.Record{Actor: r.jm.Actor(), Action: "parent.refusal", Subject: r.Run.Plan.Order.Job.String()}
	return r.jm.auditStop(ctx, nil, record)
}

// NotRefused returns the machines of a plan that the parent has not refused.
func NotRefused(p *job.Plan) []string {
	left := p.Machines()
	for _, f := range p.Refused {
		if gone, err := target.Expand(f.Machines); err == nil && call.Code(f.Code) != call.Cancelled {
			left = storage.Without(slices.Clone(left), gone)
		}
	}
	return left
}

// StopInherited stops all jobs that came from the parent, which has revoked this overlord.
func (jm *Manager) StopInherited() {
	for _, r := range jm.listReviewed() {
		if r.Run.Plan.Part {
			r.refuse(recheck.Refusal{Machines: r.Run.Plan.Machines(), Why: recheck.ErrOverlordRevoked})
		}
	}
	jm.keepStops()
}
