package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/await"
)

// Retention says what a store keeps; zero values keep everything. Records are kept
// as long as a job in the store needs them, whatever it says.
type Retention struct {
	Jobs       time.Duration // closed jobs with their results, after their end
	Records    time.Duration // the content of audit records
	RecordSize int64         // bytes of that
}

// Pruned is what was removed.
type Pruned struct {
	Jobs    int64
	Records int64 // that lost their content
	Certs   int64 // that ended CertsKept ago and more
}

// Bounds of what one transaction removes, so that nobody waits long behind it:
// see DESIGN.md for what was measured.
const (
	pruneJobs  = 16
	pruneRows  = 256
	pruneBytes = 1 << 20 // after which no row is added
)

// pruneRest is the longest pause after a transaction: one that took longer, on a disk that
// stalled or a host that slept, says nothing about the next.
const pruneRest = time.Second

// A Pruner removes what a store is not to keep any more. The audit log keeps the
// hashes of all records, and says what was removed: in the transaction that does it, or
// before it. What the tables say of a job's or a record's age is not believed, since a
// stranger may have written that: the time in a job's id and the log's own tree are.
type Pruner struct {
	db   *DB
	keep Retention

	counted *audit.Tree // of the records whose content is in bytes; nil: not counted yet
	bytes   int64
}

// Pruner returns one for a retention. There should be one at a time.
func (db *DB) Pruner(keep Retention) *Pruner { return &Pruner{db: db, keep: keep} }

// Run is RunAt by this host's clock.
func (p *Pruner) Run(ctx context.Context) (did Pruned, err error) {
	return p.RunAt(ctx, p.db.opt.Now())
}

// RunAt removes what is too old or too much at now, in small groups, between which
// other writes have at least half of the time. The caller is sure of now: by a clock that is
// ahead all is too old. While the log has a problem everything
// stays: it may be evidence.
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

// steps writes group after group until one has nothing left to remove, and gives how
// much they did.
func (p *Pruner) steps(ctx context.Context, step func(tx *Tx) (did int64, more bool, err error)) (int64, error) {
	for total := int64(0); ; {
		began, did, more := time.Now(), int64(0), false
		err := p.db.Update(ctx, func(tx *Tx) (err error) {
			did, more, err = step(tx)
			return err
		})
		if err != nil {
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
		// An order that can still be given must be known, so that it is not taken twice. (An age below the tolerance is one of a test.)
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

// pruneJobs removes some jobs that were closed and whose orders expired before given
// times, and names all of which it removed something; whole is how many are gone.
func (tx *Tx) pruneJobs(ctx context.Context, closed, expired time.Time) (ids []byte, whole int64, err error) {
	type old struct {
		num, output int64
		id          []byte
	}
	youngest := call.NewJobID(closed)
	jobs, err := all(ctx, tx, func(s scanner) (o old, err error) {
		err = s.Scan(&o.num, &o.output, &o.id)
		return o, err
	}, "SELECT num, output_bytes, id FROM jobs WHERE closed_ms > 0 AND closed_ms < $1 AND expires_ms < $2 AND id < $3 ORDER BY closed_ms LIMIT $4",
		ms(closed), ms(expired), youngest[:], pruneJobs)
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
			break // the rest is the next group's
		}
		if err := errors.Join(tx.exec(ctx, "DELETE FROM rollouts WHERE job = $1", j.id), tx.exec(ctx, "DELETE FROM jobs WHERE num = $1", j.num)); err != nil {
			return nil, 0, err
		}
		clear(tx.w.jobs) // of those that results may come for, this is none
		tx.outputBytes -= j.output
		whole++
	}
	return ids, whole, nil
}

// pruneBudget is what a transaction may still remove.
type pruneBudget struct{ rows, bytes int64 }

func (r *pruneBudget) none() bool { return r.rows <= 0 || r.bytes <= 0 }

// take returns the key before which rows fit in, and counts them. The query gives keys
// with sizes, from a key to another, and at most so many.
func (r *pruneBudget) take(ctx context.Context, tx *Tx, query string, from, to int64) (end int64, err error) {
	type row struct{ key, size int64 }
	rows, err := all(ctx, tx, func(s scanner) (o row, err error) {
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
