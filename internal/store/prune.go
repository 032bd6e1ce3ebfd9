package store

import (
	"context"
	"fmt"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
	"dominion/internal/sys/await"
)

// Retention sets what a store keeps; zero values keep everything. Whatever it says, a record is kept as
// long as a stored job needs it.
type Retention struct {
	Jobs       time.Duration // closed jobs with their results, after their end
	Records    time.Duration // the content of audit records
	RecordSize int64         // bytes of such content
}

// Pruned counts what a Pruner removed.
type Pruned struct {
	Jobs    int64
	Records int64 // records whose content was removed
	Certs   int64 // certificates that expired at least CertsKept ago
}

// Limits on what one transaction removes, so that other writes do not wait long. DESIGN.md has the
// measurements.
const (
	pruneJobs  = 16
	pruneRows  = 256
	pruneBytes = 1 << 20 // no row is added beyond this size
)

// pruneRest caps the pause after a transaction. A slow one, on a stalled disk or a suspended host, does
// not predict the next.
const pruneRest = time.Second

// A Pruner removes data that is past its retention. The audit log keeps the hashes of all records, and
// records each removal in the same transaction or an earlier one. The ages in the tables may be forged, so
// the Pruner trusts only the time in a job's id and the log's own tree.
type Pruner struct {
	db   *DB
	keep Retention

	counted *audit.Tree // the records counted in bytes; nil: not counted yet
	bytes   int64
}

// Pruner returns a Pruner for a retention. Use only one at a time.
func (db *DB) Pruner(keep Retention) *Pruner { return &Pruner{db: db, keep: keep} }

// Run is RunAt by this host's clock.
func (p *Pruner) Run(ctx context.Context) (did Pruned, err error) {
	return p.RunAt(ctx, p.db.opt.Now())
}

// RunAt removes what is too old or too large at now. It works in small transactions and leaves at least
// half of the time to other writes. The caller must be sure of now, because a clock that is ahead makes
// everything too old. While the log has a problem, everything stays as evidence.
func (p *Pruner) RunAt(ctx context.Context, now time.Time) (did Pruned, err error) {
	if p.db.AuditProblem() != "" {
		return did, nil
	}
	if p.keep.Jobs > 0 {
		if did.Jobs, err = p.jobs(ctx, now); err != nil {
			return did, fmt.Errorf("remove old jobs: %w", err)
		}
	}
	if p.keep.Records > 0 || p.keep.RecordSize > 0 {
		if did.Records, err = p.records(ctx, now); err != nil {
			return did, fmt.Errorf("remove the content of old audit records: %w", err)
		}
	}
	if did.Certs, err = p.certs(ctx, now); err != nil {
		return did, fmt.Errorf("remove old certificates: %w", err)
	}
	return did, nil
}

// steps runs step in one transaction after another until it is done, and returns the total removed.
func (p *Pruner) steps(ctx context.Context, step func(tx *Tx) (did int64, more bool, err error)) (int64, error) {
	for total := int64(0); ; {
		began, did, more := time.Now(), int64(0), false
		o := &op{deletes: true, done: make(chan struct{})}
		o.fn = func(tx *Tx) (err error) {
			did, more, err = step(tx)
			if did == 0 {
				tx.MarkRoutine()
			}
			return err
		}
		if err := p.db.update(ctx, o); err != nil {
			return total, err
		}
		if total += did; !more {
			return total, nil
		}
		if await.Sleep(ctx, min(time.Since(began), pruneRest)) != nil {
			return total, context.Cause(ctx)
		}
	}
}

func (p *Pruner) jobs(ctx context.Context, now time.Time) (int64, error) {
	return p.steps(ctx, func(tx *Tx) (int64, bool, error) {
		// A job stays while its order is valid, to prevent a replay. Only tests set Jobs below Tolerance.
		ids, whole, err := tx.pruneJobs(ctx, now.Add(-p.keep.Jobs), now.Add(-min(p.keep.Jobs, call.Tolerance)))
		if err != nil || len(ids) == 0 {
			return 0, false, err
		}
		_, err = tx.Audit(&auditpb.Record{
			Actor: "overlord/" + p.db.opt.Overlord, Action: audit.ActionPrunedJobs, Pruned: &auditpb.Pruned{Jobs: ids},
			Detail: fmt.Sprintf("jobs that ended more than %s ago: %d", p.keep.Jobs, len(ids)/len(call.JobID{})),
		})
		return whole, true, err
	})
}

// pruneJobs removes some jobs that were closed before closed and whose orders expired before expired. ids
// names every job that it touched; whole counts those removed completely. The jobs of an order stay while one is
// open, because it may need the names in the first.
func (tx *Tx) pruneJobs(ctx context.Context, closed, expired time.Time) (ids []byte, whole int64, err error) {
	type old struct {
		num, output int64
		id          []byte
	}
	youngest := call.NewJobID(closed)
	jobs, err := scan.All(ctx, tx, func(s scan.Row) (o old, err error) {
		err = s.Scan(&o.num, &o.output, &o.id)
		return o, err
	}, `SELECT num, output_bytes, id FROM jobs WHERE closed_ms > 0 AND closed_ms < $1 AND expires_ms < $2 AND id < $3
		AND order_bytes NOT IN (SELECT order_bytes FROM jobs WHERE closed_ms = 0) ORDER BY closed_ms LIMIT $4`,
		column.Millis(closed), column.Millis(expired), youngest[:], pruneJobs)
	if err != nil {
		return nil, 0, err
	}
	left := pruneBudget{pruneRows, pruneBytes}
	for _, j := range jobs {
		if left.none() {
			break
		}
		ids = append(ids, j.id...)
		from, to := j.num<<20, (j.num+1)<<20
		end, err := left.take(ctx, tx, "SELECT id, coalesce(length(output), 0) FROM results WHERE id >= $1 AND id < $2 ORDER BY id LIMIT $3", from, to)
		if err != nil {
			return nil, 0, err
		}
		if err := tx.exec(ctx, "DELETE FROM results WHERE id >= $1 AND id < $2", from, end); err != nil {
			return nil, 0, err
		}
		if end < to {
			break // the next transaction removes the rest
		}
		for _, table := range []string{"rollouts", "job_settings", "job_reruns"} {
			if err := tx.exec(ctx, "DELETE FROM "+table+" WHERE job = $1", j.id); err != nil {
				return nil, 0, err
			}
		}
		if err := MetaHealth.At(call.JobID(j.id).String()).Delete(ctx, tx); err != nil {
			return nil, 0, err
		}
		if err := MetaPartners.At(call.JobID(j.id).String()).Delete(ctx, tx); err != nil {
			return nil, 0, err
		}
		if err := tx.exec(ctx, "DELETE FROM jobs WHERE num = $1", j.num); err != nil {
			return nil, 0, err
		}
		clear(tx.w.jobs) // the cache may hold this job
		tx.outputBytes -= j.output
		whole++
	}
	return ids, whole, nil
}

// pruneBudget is what a transaction may still remove.
type pruneBudget struct{ rows, bytes int64 }

func (r *pruneBudget) none() bool { return r.rows <= 0 || r.bytes <= 0 }

// take charges rows to the budget and returns the first key that does not fit, or to. The query takes
// from, to and a limit, and returns keys with sizes.
func (r *pruneBudget) take(ctx context.Context, tx *Tx, query string, from, to int64) (end int64, err error) {
	type row struct{ key, size int64 }
	rows, err := scan.All(ctx, tx, func(s scan.Row) (o row, err error) {
		err = s.Scan(&o.key, &o.size)
		return o, err
	}, query, from, to, r.rows+1)
	for _, o := range rows {
		if r.none() {
			return o.key, err
		}
		r.rows--
		r.bytes -= o.size
	}
	return to, err
}
