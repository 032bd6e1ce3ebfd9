package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"strings"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
	"dominion/internal/work/job"
)

// AddLate stores the first late result of a machine that the job had given up on. The job's counts do not
// change. Late groups are numbered downwards from the highest number.
func (tx *Tx) AddLate(ctx context.Context, jobID call.JobID, r call.Result, sent [sha256.Size]byte) error {
	num, err := tx.jobNumber(ctx, jobID)
	if err != nil {
		return err
	}
	late, err := scan.One(ctx, tx, scan.Int, "job "+jobID.String(), "SELECT late FROM jobs WHERE num = $1", num)
	if err != nil {
		return err
	}
	number := MaxGroups - 1 - late
	id := num<<20 | number
	known, err := scan.All(ctx, tx, scan.Int, "SELECT id FROM results WHERE id > $1 AND id < $2 AND names = $3", id, (num+1)<<20, r.Machine)
	if err != nil || len(known) > 0 {
		return err
	}
	redacted, err := tx.isRedacted(ctx, num)
	if err != nil {
		return err
	}
	if redacted && mayQuote(r.Code, r.Detail) {
		r.Detail = redactedDetail
	}
	if redacted {
		r.Cut += uint64(len(r.Output))
		r.Output = nil
	}
	g := job.Group{
		Number: int(number), Folded: r.Machine, Count: 1, Status: r.Status(), Code: r.Code, Detail: r.Detail,
		Output: r.Output, Cut: r.Cut, Sum: sent, Took: []time.Duration{r.Took}, Cause: r.Cause,
	}
	if err := tx.addResults(ctx, jobID, []job.Group{g}, audit.ActionLate); err != nil {
		return err
	}
	return errors.Join(tx.exec(ctx, "UPDATE results SET late = 1 WHERE id = $1", id), tx.exec(ctx, "UPDATE jobs SET late = late + 1 WHERE num = $1", num))
}

// LateResults yields what AddLate stored.
func (r *Reader) LateResults(ctx context.Context, jobID call.JobID) iter.Seq2[job.Group, error] {
	return r.results(ctx, jobID, 0, true)
}

// OutcomesWithLate is Outcomes without the details, followed by the late results. If machine is not empty, it leaves
// out the groups that consist of one other machine.
func (r *Reader) OutcomesWithLate(ctx context.Context, jobID call.JobID, machine string) ([]Outcome, error) {
	scanOutcome := func(s scan.Row) (o Outcome, err error) {
		err = s.Scan(&o.Names, &o.Status, &o.Code, &o.IsLate)
		return o, err
	}
	// The number tells which groups are late, because SQLite would read through the output to reach results.late.
	const query = `SELECT r.names, r.status, r.code, r.id >= (j.num + 1) * 1048576 - j.late
		FROM jobs j JOIN results r ON r.id >= j.num * 1048576 AND r.id < (j.num + 1) * 1048576
		WHERE j.id = $1 AND (r.machines > 1 OR r.names = $2 OR $2 = '') ORDER BY r.id`
	return scan.All(ctx, r.q, scanOutcome, query, jobID[:], machine)
}

// Unheard returns the machines that a job gave up on although they may have run it, and the machines with
// a late result. Both lists are folded.
func (r *Reader) Unheard(ctx context.Context, jobID call.JobID) (givenUp, late string, err error) {
	num, err := jobNumber(ctx, r, jobID)
	if err != nil {
		return "", "", err
	}
	const names = "SELECT names FROM results WHERE id >= $1 AND id < $2 AND "
	first, err := scan.All(ctx, r.q, scan.Text, names+"late = 0 AND code IN ($3, $4)", num<<20, (num+1)<<20, int64(call.NoAnswer), int64(call.SessionLost))
	if err != nil || len(first) == 0 {
		return "", "", err
	}
	second, err := scan.All(ctx, r.q, scan.Text, names+"late = 1", num<<20, (num+1)<<20)
	return strings.Join(first, ","), strings.Join(second, ","), err
}

// GivenUpJobs returns an operator's closed jobs that gave up on a machine, were not cancelled, and whose time limit
// may not have ended the call by now. It omits the same fields as Jobs.
func (r *Reader) GivenUpJobs(ctx context.Context, operator string, now time.Time) ([]Job, error) {
	return scan.All(ctx, r.q, scanJob, "SELECT "+briefColumns+` FROM jobs WHERE operator = $1 AND closed_ms > 0
		AND cancelled_ms = 0 AND unreachable > late AND (timeout_ms = 0 OR expires_ms + timeout_ms > $2)
		AND EXISTS (SELECT 1 FROM results WHERE results.id >= jobs.num * 1048576
			AND results.id < (jobs.num + 1) * 1048576 AND code IN ($3, $4))`,
		operator, column.Millis(now), int64(call.NoAnswer), int64(call.SessionLost))
}

// CancelClosedJob records when a closed job was first withdrawn.
func (tx *Tx) CancelClosedJob(ctx context.Context, id call.JobID, now time.Time) error {
	return tx.exec(ctx, "UPDATE jobs SET cancelled_ms = $1 WHERE id = $2 AND cancelled_ms = 0", column.Millis(now), id[:])
}
