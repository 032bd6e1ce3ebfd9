package store

import (
	"context"
	"time"

	"dominion/call"
)

// Rollout is how a job goes over its machines in stages, and how far it is.
type Rollout struct {
	Job       call.JobID
	Rules     string    // as package rollout writes them
	Stages    string    // a line for each: the rack or group that it is of, a tab, its machines folded
	Begun     int       // stages that have begun
	Since     time.Time // when the newest of them did
	Rested    time.Time // when the pause after it began; zero: it has not, or there is none
	Confirmed int       // stages that may begin as far as somebody was asked
	PausedBy  string    // who holds it up; empty: nobody
}

const rolloutColumns = "job, rules, stages, begun, since_ms, rested_ms, confirmed, paused_by"

func scanRollout(s scanner) (Rollout, error) {
	var r Rollout
	var id []byte
	err := s.Scan(&id, &r.Rules, &r.Stages, &r.Begun, at{&r.Since}, at{&r.Rested}, &r.Confirmed, &r.PausedBy)
	copy(r.Job[:], id)
	return r, err
}

// AddRollout stores the stages of a job that is added in the same transaction.
func (tx *Tx) AddRollout(ctx context.Context, r Rollout) error {
	return tx.exec(ctx, "INSERT INTO rollouts ("+rolloutColumns+") VALUES ("+params(8)+")",
		r.Job[:], r.Rules, r.Stages, r.Begun, ms(r.Since), ms(r.Rested), r.Confirmed, r.PausedBy)
}

// SetStage notes that a stage has begun, or that the pause after it has. The error
// wraps ErrNotFound when the job has no stages.
func (tx *Tx) SetStage(ctx context.Context, job call.JobID, begun int, since, rested time.Time) error {
	return tx.changed(ctx, "roll-out "+job.String(), "UPDATE rollouts SET begun = $1, since_ms = $2, rested_ms = $3 WHERE job = $4", begun, ms(since), ms(rested), job[:])
}

// SteerRollout notes who holds a roll-out up, if anybody does, and which stages may
// begin; that number never becomes less. Errors are those of SetStage.
func (tx *Tx) SteerRollout(ctx context.Context, job call.JobID, pausedBy string, confirmed int) error {
	return tx.changed(ctx, "roll-out "+job.String(), "UPDATE rollouts SET paused_by = $1, confirmed = CASE WHEN confirmed < $2 THEN $2 ELSE confirmed END WHERE job = $3",
		pausedBy, confirmed, job[:])
}

// Rollout returns the stages of a job. The error wraps ErrNotFound when it has none.
func (r *reader) Rollout(ctx context.Context, job call.JobID) (Rollout, error) {
	return one(ctx, r.q, scanRollout, "roll-out "+job.String(), "SELECT "+rolloutColumns+" FROM rollouts WHERE job = $1", job[:])
}

// Outcome is a group of results without them.
type Outcome struct {
	Names  string // folded
	Status call.Status
}

// Outcomes returns what became of the machines of a job so far.
func (r *reader) Outcomes(ctx context.Context, job call.JobID) ([]Outcome, error) {
	num, err := jobNumber(ctx, r, job)
	if err != nil {
		return nil, err
	}
	return all(ctx, r.q, func(s scanner) (o Outcome, err error) {
		err = s.Scan(&o.Names, &o.Status)
		return o, err
	}, "SELECT names, status FROM results WHERE id >= $1 AND id < $2 ORDER BY id", num<<20, (num+1)<<20)
}
