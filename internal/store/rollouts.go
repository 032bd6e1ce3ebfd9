package store

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/text/errtext"
	"dominion/internal/work/job"
)

// Rollout holds the stages of a job and its progress through them.
type Rollout struct {
	Job       call.JobID
	Rules     string    // as package rollout writes them
	Stages    string    // one a line: the stage's rack or group, a tab, its folded machines
	Begun     int       // stages that have begun
	Since     time.Time // when the latest stage began
	Rested    time.Time // when the pause after it began; zero: it has not, or there is none
	Confirmed int       // how many stages are confirmed, and so may begin
	PausedBy  string    // the user who paused it; empty: not paused
}

// MetaHealth has what a rollout knows of the health of its machines, by the id of its job. It is pruned with the job.
var MetaHealth = meta.NewFamily[job.Health]("health/", meta.JSON, meta.Warn)

// MetaPartners has the partners of a rollout with --one-per, by the id of its job. It is pruned with the job.
var MetaPartners = meta.NewFamily[job.Partners]("partners/", meta.JSON, meta.Fail)

const rolloutColumns = "job, rules, stages, begun, since_ms, rested_ms, confirmed, paused_by"

func scanRollout(s scan.Row) (Rollout, error) {
	var r Rollout
	var id []byte
	err := s.Scan(&id, &r.Rules, &r.Stages, &r.Begun, column.Time(&r.Since), column.Time(&r.Rested),
		&r.Confirmed, &r.PausedBy)
	copy(r.Job[:], id)
	return r, err
}

// AddRollout stores the stages of a job that is added in the same transaction.
func (tx *Tx) AddRollout(ctx context.Context, r Rollout) error {
	return tx.exec(ctx, "INSERT INTO rollouts ("+rolloutColumns+") VALUES ("+column.Params(8)+")",
		r.Job[:], r.Rules, r.Stages, r.Begun, column.Millis(r.Since), column.Millis(r.Rested), r.Confirmed, r.PausedBy)
}

// SetStage records that a stage, or the pause after it, has begun. The error wraps ErrNotFound if the job
// has no stages.
func (tx *Tx) SetStage(ctx context.Context, job call.JobID, begun int, since, rested time.Time) error {
	return tx.changed(ctx, "rollout "+job.String(), "UPDATE rollouts SET begun = $1, since_ms = $2, rested_ms = $3 WHERE job = $4", begun, column.Millis(since), column.Millis(rested), job[:])
}

// SteerRollout records who has paused a rollout, if anybody, and how many stages may begin. That number
// never decreases. The errors are those of SetStage.
func (tx *Tx) SteerRollout(ctx context.Context, job call.JobID, pausedBy string, confirmed int) error {
	return tx.changed(ctx, "rollout "+job.String(), "UPDATE rollouts SET paused_by = $1, confirmed = CASE WHEN confirmed < $2 THEN $2 ELSE confirmed END WHERE job = $3",
		pausedBy, confirmed, job[:])
}

// Rollout returns the stages of a job. The error wraps ErrNotFound when it has none.
func (r *Reader) Rollout(ctx context.Context, job call.JobID) (Rollout, error) {
	return scan.One(ctx, r.q, scanRollout, "rollout "+job.String(), "SELECT "+rolloutColumns+" FROM rollouts WHERE job = $1", job[:])
}

// ListPartnerRollouts returns the jobs with --one-per that are open, or have closed after a time.
func (r *Reader) ListPartnerRollouts(ctx context.Context, since time.Time) ([]call.JobID, error) {
	scanID := func(s scan.Row) (id call.JobID, err error) {
		raw, err := scan.Bytes(s)
		copy(id[:], raw)
		return id, err
	}
	const query = `SELECT id FROM jobs JOIN rollouts ON job = id
		WHERE (closed_ms = 0 OR closed_ms > $1) AND rules LIKE '%--one-per %' ORDER BY num`
	return scan.All(ctx, r.q, scanID, query, column.Millis(since))
}

// Outcome is the machines and the status of a result group, without its output.
type Outcome struct {
	Names  string // folded
	Status call.Status
	Code   call.Code
	Cause  call.Cause
	IsLate bool
}

// Outcomes returns the outcomes of a job's machines so far.
func (r *Reader) Outcomes(ctx context.Context, id call.JobID) ([]Outcome, error) {
	num, err := jobNumber(ctx, r, id)
	if err != nil {
		return nil, err
	}
	scanOutcome := func(s scan.Row) (o Outcome, err error) {
		var g job.Group
		var took []byte
		err = s.Scan(&o.Names, &o.Status, &g.Code, &o.Cause, &g.Detail, &took)
		o.Code = g.Code
		if g.Took = unpackTook(took); o.Cause == causeInDetail {
			o.Cause = errtext.ReadCause(g.Result())
		}
		return o, err
	}
	const query = `SELECT names, status, code, cause, detail, took FROM results
		WHERE id >= $1 AND id < $2 AND late = 0 ORDER BY id`
	return scan.All(ctx, r.q, scanOutcome, query, num<<20, (num+1)<<20)
}
