package job

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// A restored store lacks what happened after its backup, so any call without a result may have run. This file has the
// rule for such a job: only the machine, or its sub-overlord, can show that a call did not run.

// restoredJob is the state of a job that a restore has interrupted. Run.mu guards its fields.
type restoredJob struct {
	vouched     map[int32]bool // vouched has the positions of the machines whose past is known.
	isSurveying bool           // isSurveying reports whether surveyStages has begun.
}

// MarkRestored says that the calls may have run without this store's knowledge. Call it before Resume and Do.
func (r *Run) MarkRestored() { r.restored = &restoredJob{vouched: make(map[int32]bool)} }

// asUnknown replaces a result that a restore makes unprovable. An unreachable machine stays unreachable, so that it
// still gets a cancellation, and can give a late result.
func asUnknown(res call.Result) call.Result {
	doubt := call.Result{Machine: res.Machine, Code: call.Unknown, Cause: call.Restored, Detail: ReasonOf(res.Detail)}
	switch res.Status() {
	case call.Skipped: // Its detail claims that the call never began.
		doubt.Detail = res.Code.String()
	case call.Unreachable:
		doubt.Code = call.SessionLost
	}
	doubt.Detail += errtext.BeforeRestore
	return doubt
}

// vouch records that a journal or a sub-overlord knows what has become of some calls.
func (r *Run) vouch(at ...int32) {
	if r.restored == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range at {
		r.restored.vouched[i] = true
	}
}

// mustRemember reports whether a journal of that birth would still have the call, if the machine had started it.
// A journal forgets a job after its order has expired, and keeps no reads.
func (p *Plan) mustRemember(birth time.Time) bool {
	return !p.Read && !birth.After(p.Order.IssuedAt) && time.Now().Before(p.Order.Expiry)
}

// needsDoubtLocked reports whether the result for a place could hide a run from before the restore.
func (r *Run) needsDoubtLocked(place int32, res call.Result) bool {
	isUnknownName := int(place) >= len(r.Plan.Machines())
	switch {
	case isUnknownName, res.Took > 0, res.Cause == call.Restored:
		return false
	case res.Code.Unheard():
		return true
	case neverBegan(res):
		return !r.restored.vouched[place]
	}
	// A journal keeps only the code of a result that an overlord has stored, so a killed call looks like a skipped one.
	return res.Code == call.Cancelled && res.Cause != call.Withdrawn
}

// addDoubtsLocked gives asUnknown(res) to the places that need it, and returns the others.
func (r *Run) addDoubtsLocked(at []int32, res call.Result) (others []int32) {
	if r.restored == nil {
		return at
	}

	var doubted []int32
	for _, place := range at {
		if r.needsDoubtLocked(place, res) {
			doubted = append(doubted, place)
		} else {
			others = append(others, place)
		}
	}
	if len(doubted) > 0 {
		r.addFinalLocked(doubted, asUnknown(res))
	}
	return others
}

// suspectLaterStagesLocked keeps a cancellation from skipping the stages that may have begun after the backup.
func (r *Run) suspectLaterStagesLocked() {
	if r.restored == nil || r.rolling == nil {
		return
	}
	for i, stage := range r.Plan.stageOf {
		if int(stage) >= r.rolling.state.Begun {
			r.advance(i, call.Sent)
		}
	}
}

// surveyStages cancels the calls of all stages of a cancelled rollout at once, and gathers what has become of them.
func (r *Run) surveyStages(ctx context.Context, w wire) {
	r.mu.Lock()
	r.earlier.resumed = true
	r.restored.isSurveying = true
	r.mu.Unlock()

	d := r.newDriver(w, nil, time.Now())
	for _, stage := range r.Plan.stages { // A sub-overlord has one job for each stage.
		r.Routes.carry(ctx, w, stage, d.deadline)
	}
	d.drive(ctx, r.complete)
}
