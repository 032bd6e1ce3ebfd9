package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/scan"
)

// redactedDetail replaces the detail of a result.
const redactedDetail = "(removed by audit redact)"

// Redaction tells what Redact removed.
type Redaction struct {
	Job         call.JobID
	Line        bool  // The line and the comment were removed.
	Details     int   // This counts the groups of results that lost their detail.
	OutputBytes int64 // This is the size of the outputs that were removed.
	Arguments   bool  // The job is open, and has lost its stored arguments.
}

// Redact removes all that may quote an order's arguments: its line and comment, the details and outputs of its results,
// the arguments of an open job, and the stored logs of machines that mention it. index is the order's record, or that
// of one of its results. Records account for each removal. If there is nothing to remove, the error has code NotFound.
// Call Scrub afterwards.
func (db *DB) Redact(ctx context.Context, actor string, index int64) (done Redaction, err error) {
	db.rewriting.Lock()
	defer db.rewriting.Unlock()
	order, id, err := db.orderOf(ctx, index)
	if err != nil {
		return done, err
	}
	// The log is read, not the table of results: records outlive their job.
	var quoting []audit.Row
	head, _ := db.Checkpoint()
	for row, err := range db.LogRows(ctx, order, head.Size) {
		if err != nil {
			return done, err
		}
		if bytes.Contains(row.Leaf, id[:]) {
			r, err := audit.Decode(row.Leaf)
			if p := r.GetResults(); err == nil && bytes.Equal(p.GetJob(), id[:]) &&
				mayQuote(call.Code(p.Code), p.Detail) {
				quoting = append(quoting, row)
			}
		}
	}
	known, err := db.machinesID(ctx, order, id)
	if err != nil {
		return done, err
	}
	logs, err := db.findLogs(ctx, known)
	if err != nil {
		return done, err
	}
	err = db.Update(ctx, func(tx *Tx) (err error) {
		done, err = tx.redactLeak(ctx, actor, &leak{order: order, job: id, known: known, quoting: quoting, logs: logs})
		if err == nil && done.isEmpty() {
			return call.Errorf(call.NotFound, "record %d has no description to redact, and its job has nothing else "+
				"to remove",
				index)
		}
		return err
	})
	return done, err
}

func (r Redaction) isEmpty() bool { return r == Redaction{Job: r.Job} }

// leak lists the places that may quote one order.
type leak struct {
	order      int64        // order is the index of its record.
	job, known call.JobID   // known is the id by which machines know the job.
	quoting    []audit.Row  // quoting are records of its results.
	logs       []call.JobID // logs are jobs of MethodMachineLog.
}

func (tx *Tx) redactLeak(ctx context.Context, actor string, l *leak) (done Redaction, err error) {
	done = Redaction{Job: l.job, Details: len(l.quoting)}
	if done.Line, err = tx.redactNote(ctx, actor, l.order); err != nil {
		return done, err
	}
	for _, row := range l.quoting {
		if err := tx.redactResult(ctx, actor, l.job, row); err != nil {
			return done, err
		}
	}
	if err := tx.redactJob(ctx, actor, &done); err != nil {
		return done, err
	}

	size, err := tx.dropLogs(ctx, actor, l.logs)
	done.OutputBytes += size
	if err != nil || done.isEmpty() {
		return done, err
	}
	tx.w.wiped = false
	return done, metaRedacted.At(l.known.String()).Set(ctx, tx, l.known)
}

// orderOf returns the job that a record belongs to, and the index of its order. It returns the record's own index if
// the job is no longer stored.
func (r *Reader) orderOf(ctx context.Context, index int64) (int64, call.JobID, error) {
	row, err := r.Record(ctx, index)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, call.JobID{}, err
	}
	rec, _ := audit.Decode(row.Leaf) // a damaged record belongs to no job
	id, err := call.ParseJobID(rec.GetSubject())
	if err != nil || rec.GetOrder() == nil && rec.GetResults() == nil {
		return 0, id, call.Errorf(call.NotFound, "record %d cannot be redacted: it is neither an order nor a result",
			index)
	}
	order, err := scan.One(ctx, r.q, scan.Int, "job", "SELECT record FROM jobs WHERE id = $1", id[:])
	if errors.Is(err, ErrNotFound) {
		return index, id, nil
	}
	return order, id, err
}

// mayQuote reports whether the detail of a result may quote an argument. The records of all other results stay.
func mayQuote(code call.Code, detail string) bool {
	switch code {
	case call.NoSession, call.NoAnswer, call.UnknownName, call.Expired:
		return false
	}
	return detail != "" && detail != redactedDetail && strings.TrimRight(detail, "0123456789") != "exit "
}

func (tx *Tx) redactNote(ctx context.Context, actor string, index int64) (bool, error) {
	row, err := tx.Record(ctx, index)
	if line, _ := row.Note.Text(); err != nil || line == "" {
		return false, err
	}
	by, err := tx.Audit(&auditpb.Record{
		Actor: actor, Action: audit.ActionRedact,
		Subject: strconv.FormatInt(index, 10),
	})
	if err != nil {
		return false, err
	}
	return true, tx.exec(ctx, "UPDATE records SET note = $1 WHERE idx = $2", []byte(audit.RedactedNote(by)), index)
}

// redactResult empties the record of a result, whose hash covers the detail. A new record vouches for the rest.
func (tx *Tx) redactResult(ctx context.Context, actor string, id call.JobID, row audit.Row) error {
	r, err := audit.Decode(row.Leaf)
	if err != nil {
		return err
	}
	stored, err := tx.StoredResult(ctx, id[:], r.Results.Group)
	pruned := errors.Is(err, audit.ErrNoResult)
	if err != nil && !pruned {
		return err
	}
	// The new record must not vouch for what somebody has changed.
	if sum := stored.Digest(); audit.LeafHash(row.Leaf) != row.Hash || !pruned && !bytes.Equal(sum[:], r.Digest) {
		return call.Errorf(call.Conflict, "record %d or its result was changed; see: dominion audit verify", row.Index)
	}
	if _, err := tx.Audit(&auditpb.Record{
		Actor: actor, Action: audit.ActionRedact, Subject: strconv.FormatInt(row.Index, 10), Digest: row.Hash[:],
		Detail: fmt.Sprintf("content of record %d, a result of job %s", row.Index, id),
	}); err != nil {
		return err
	}
	if err := tx.exec(ctx, "UPDATE records SET leaf = $1 WHERE idx = $2", []byte{}, row.Index); err != nil || pruned {
		return err
	}
	stored.Detail = redactedDetail
	sum := stored.Digest()
	r.TimeMs, r.Digest, r.Results.Detail = 0, sum[:], redactedDetail
	index, err := tx.Audit(r)
	if err != nil {
		return err
	}
	return tx.exec(ctx, "UPDATE results SET detail = $1, record = $2 "+
		"WHERE id = (SELECT num FROM jobs WHERE id = $3) * 1048576 + $4", redactedDetail, index, id[:],
		int64(r.Results.Group))
}

// redactJob removes a job's stored arguments and outputs.
func (tx *Tx) redactJob(ctx context.Context, actor string, done *Redaction) error {
	n, err := tx.execCount(ctx, "UPDATE jobs SET args = NULL, salt = NULL WHERE id = $1 AND args IS NOT NULL",
		done.Job[:])
	if err != nil {
		return err
	}
	done.Arguments = n > 0
	if err := tx.redactSettings(ctx, done.Job); err != nil {
		return err
	}
	// The small fields of dropped outputs do not count in output_bytes.
	const withOutputs = "SELECT num, output_bytes, id FROM jobs WHERE id = $1 AND NOT " + isTerminalDigest + ` AND EXISTS
		(SELECT 1 FROM results WHERE results.id >= jobs.num * 1048576 AND results.id < (jobs.num + 1) * 1048576
			AND length(output) > 0)`
	jobs, err := scan.All(ctx, tx, scanJobOutputs, withOutputs, done.Job[:])
	if err != nil || len(jobs) == 0 {
		return err
	}
	done.OutputBytes = jobs[0].size
	return tx.dropOutputs(ctx, jobs[0], actor, "by audit redact")
}

// isRedacted reports whether the line of a job was removed.
func (r *Reader) isRedacted(ctx context.Context, num int64) (bool, error) {
	notes, err := scan.All(ctx, r.q, scan.Bytes,
		"SELECT note FROM records WHERE idx = (SELECT record FROM jobs WHERE num = $1)", num)
	if err != nil || len(notes) == 0 {
		return false, err
	}
	_, redacted := audit.Note(notes[0]).Redacted()
	return redacted, nil
}

// Scrub removes the remains of deleted rows from the store's files. Its error tells an operator what may be left, and
// how to remove it.
func (db *DB) Scrub(ctx context.Context) error { return askWriter(ctx, db.scrubs) }

// scrub rebuilds a SQLite file. secure_delete clears deleted rows, but not the copies that moving a row leaves behind.
func (w *writer) scrub(ctx context.Context) error {
	l, ok := w.link.(wiper)
	if !ok {
		return errors.New("PostgreSQL's data files (until you run VACUUM FULL records, results, jobs) and its " +
			"write-ahead log")
	}
	var err error
	if problem := w.db.Problem(); problem != "" {
		err = errors.New(problem)
	} else {
		err = l.Rebuild(ctx)
	}
	w.wiped = false
	if err != nil {
		return fmt.Errorf("unused parts of %s (%w); stop the overlord, and run VACUUM in sqlite3", w.db.place, err)
	}
	if emptied, _ := l.EmptyLog(ctx); !emptied { // The advice is the same after an error.
		return fmt.Errorf("%s and its write-ahead log, until another program stops reading them", w.db.place)
	}
	return nil
}
