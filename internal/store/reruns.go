package store

import (
	"context"

	"dominion/call"
	"dominion/internal/store/scan"
)

// originOf selects the job with which the series of the job $1 began.
const originOf = "COALESCE((SELECT origin FROM job_reruns WHERE job = $1), $1)"

// AddRerun records that a job repeats the call of an earlier one.
func (tx *Tx) AddRerun(ctx context.Context, earlier, rerun call.JobID) error {
	return tx.exec(ctx, "INSERT INTO job_reruns (origin, job) VALUES ("+originOf+", $2)", earlier[:], rerun[:])
}

// ListReruns returns the ids of the jobs that follow one in its series of reruns, the oldest first.
func (r *Reader) ListReruns(ctx context.Context, id call.JobID) ([]string, error) {
	scanID := func(s scan.Row) (string, error) {
		var raw []byte
		var rerun call.JobID
		err := s.Scan(&raw)
		copy(rerun[:], raw)
		return rerun.String(), err
	}
	const query = "SELECT j.id FROM job_reruns r JOIN jobs j ON j.id = r.job WHERE r.origin = " + originOf +
		" AND j.num > (SELECT num FROM jobs WHERE id = $1) ORDER BY j.num"
	return scan.All(ctx, r.q, scanID, query, id[:])
}
