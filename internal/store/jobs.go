package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/auditindex"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
)

// Job is one order and its outcome.
type Job struct {
	ID           call.JobID
	Record       int64 // index of its audit record
	Operator     string
	Method       string
	Order        []byte // the signed bytes
	Signature    []byte
	OperatorCert []byte // DER
	Args         []byte // JSON; nil once the job is closed
	Salt         []byte // nil once the job is closed
	Target       string // as the operator wrote it
	Names        string // folded; the signed set
	Unknown      string // folded; named by the operator, but not known
	Created      time.Time
	Expires      time.Time
	Closed       time.Time // zero: not yet
	Counts       call.Counts
	Reason       string        // why it ended early; empty: it did not
	OutputBytes  int64         // of its stored outputs
	Dropped      bool          // the outputs were removed to make room
	Timeout      time.Duration // of each call; zero: none
	Wait         bool          // machines that are away get the order when they return, until Expires
	Cancelled    time.Time     // when it was withdrawn; zero: it was not
	Bare         bool          // its arguments were {}; set by AddJob
	Delegated    []byte        // an encoded fleetpb.Delegate with what no other field holds, or nil; see NewJob
	Late         int           // results that came after their machines were given up
	Note         audit.Note    // of its audit record
}

const jobColumns = `id, record, operator, method, order_bytes, signature, operator_cert, args, salt, target, names, unknown_names,
	created_ms, expires_ms, closed_ms, targeted, answered, failed, unreachable, skipped, reason, output_bytes, dropped,
	timeout_ms, wait, cancelled_ms, bare, delegated`

// readColumns adds the columns that are set later or kept in another table.
const readColumns = jobColumns + ", late, (SELECT note FROM records WHERE idx = jobs.record)"

// briefColumns is readColumns without the large or secret columns.
var briefColumns = strings.NewReplacer("signature, operator_cert, args, salt", "NULL, NULL, NULL, NULL",
	"target, names, unknown_names", "substr(target, 1, 1000), '', ''", "bare, delegated", "bare, NULL").Replace(readColumns)

func scanJob(s scan.Row) (Job, error) {
	var j Job
	var id []byte
	var timeout int64
	c := &j.Counts
	err := s.Scan(&id, &j.Record, &j.Operator, &j.Method, &j.Order, &j.Signature, &j.OperatorCert, &j.Args, &j.Salt, &j.Target, &j.Names, &j.Unknown,
		column.Time(&j.Created), column.Time(&j.Expires), column.Time(&j.Closed), &c.Targeted, &c.Answered, &c.Failed, &c.Unreachable, &c.Skipped, &j.Reason, &j.OutputBytes, column.Flag(&j.Dropped),
		&timeout, column.Flag(&j.Wait), column.Time(&j.Cancelled), column.Flag(&j.Bare), &j.Delegated, &j.Late,
		(*[]byte)(&j.Note))
	j.Timeout = time.Duration(timeout) * time.Millisecond
	if err == nil && len(id) != len(j.ID) {
		err = fmt.Errorf("the stored job id has %d bytes, not %d", len(id), len(j.ID))
	}
	copy(j.ID[:], id)
	return j, err
}

// AddJob stores a new job, which must be neither closed nor cancelled. If the id exists already, the error
// has code Repeated.
func (tx *Tx) AddJob(ctx context.Context, j Job) error {
	c := j.Counts
	n, err := tx.execCount(ctx, "INSERT INTO jobs (num, "+jobColumns+") VALUES ("+column.Params(29)+") ON CONFLICT (id) DO NOTHING",
		tx.nextJob, j.ID[:], j.Record, j.Operator, j.Method, column.NotNull(j.Order), column.NotNull(j.Signature),
		column.NotNull(j.OperatorCert),
		tx.w.db.sealArgs(j), []byte(nil), j.Target, j.Names, j.Unknown, column.Millis(j.Created), column.Millis(j.Expires), 0,
		c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped, j.Reason, 0, 0,
		j.Timeout.Milliseconds(), column.Bit(j.Wait), 0, column.Bit(string(j.Args) == "{}"), j.Delegated)
	if err != nil {
		return err
	}
	if n == 0 {
		return call.Errorf(call.Repeated, "job %s was already submitted", j.ID)
	}
	tx.w.keepJob(j.ID, tx.nextJob)
	tx.nextJob++
	return nil
}

// CloseJob stores the outcome of an open job, removes its arguments and their salt, and appends the audit
// record that vouches for the counts. It leaves a closed job unchanged.
func (tx *Tx) CloseJob(ctx context.Context, id call.JobID, closed time.Time, c call.Counts, reason string) error {
	n, err := tx.execCount(ctx, `UPDATE jobs SET closed_ms = $1, targeted = $2, answered = $3, failed = $4, unreachable = $5, skipped = $6,
		reason = $7, args = NULL, salt = NULL WHERE id = $8 AND closed_ms = 0`,
		column.Millis(closed), c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped, reason, id[:])
	if err != nil {
		return err
	}
	if n == 0 {
		_, err = jobNumber(ctx, &tx.Reader, id) // the job is closed or missing
		return err
	}
	tx.w.wiped = false
	if err := tx.dropUnsent(ctx, id); err != nil {
		return err
	}
	digest := audit.ClosedJob{Counts: c, Reason: reason}.Digest()
	_, err = tx.Audit(&auditpb.Record{
		Actor: "overlord/" + tx.w.db.opt.Overlord, Action: audit.ActionClosed, Subject: id.String(), Digest: digest[:],
		Detail: fmt.Sprintf("%d targeted: %d answered, %d failed, %d unreachable, %d skipped", c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped),
	})
	return err
}

// ClosedJob returns a job's outcome for the verification of the audit log. The error wraps
// audit.ErrNoResult if the job is open or missing.
func (r *Reader) ClosedJob(ctx context.Context, job string) (audit.ClosedJob, error) {
	none := fmt.Errorf("job %s: %w", job, audit.ErrNoResult)
	id, err := call.ParseJobID(job)
	if err != nil {
		return audit.ClosedJob{}, none
	}
	open := true
	j, err := scan.One(ctx, r.q, func(s scan.Row) (j audit.ClosedJob, err error) {
		c := &j.Counts
		var closed time.Time
		err = s.Scan(column.Time(&closed), &c.Targeted, &c.Answered, &c.Failed, &c.Unreachable, &c.Skipped, &j.Reason)
		open = closed.IsZero()
		return j, err
	}, "job "+job, "SELECT closed_ms, targeted, answered, failed, unreachable, skipped, reason FROM jobs WHERE id = $1", id[:])
	if errors.Is(err, ErrNotFound) || err == nil && open {
		return j, none
	}
	return j, err
}

// CancelJob records when an open job was first withdrawn. It returns false if the job is closed.
func (tx *Tx) CancelJob(ctx context.Context, id call.JobID, now time.Time) (bool, error) {
	n, err := tx.execCount(ctx, `UPDATE jobs SET cancelled_ms = CASE WHEN cancelled_ms = 0 THEN $1 ELSE cancelled_ms END
		WHERE id = $2 AND closed_ms = 0`, column.Millis(now), id[:])
	if err != nil || n > 0 {
		return n > 0, err
	}
	_, err = jobNumber(ctx, &tx.Reader, id)
	return false, err
}

// Job returns one job.
func (db *DB) Job(ctx context.Context, id call.JobID) (Job, error) {
	return scan.One(ctx, db.q, db.scanWholeJob, "job "+id.String(),
		"SELECT "+readColumns+" FROM jobs WHERE id = $1", id[:])
}

// sealArgs encrypts the salt and the arguments of a job, since a database keeps old rows in its
// files and backups. The key comes from the log key, which all hosts have and the database lacks.
func (db *DB) sealArgs(j Job) []byte {
	return db.sealKey.Seal(j.ID[:], slices.Concat([]byte{byte(len(j.Salt))}, j.Salt, j.Args))
}

// scanWholeJob reverses sealArgs. Format version 1 has both in the clear, the salt in its own column.
func (db *DB) scanWholeJob(s scan.Row) (Job, error) {
	j, err := scanJob(s)
	if sealed := j.Args; sealed != nil && j.Salt == nil {
		j.Args = nil // if decryption fails, the job cannot resume
		if plain, err := db.sealKey.Open(j.ID[:], sealed); err == nil {
			n := 1 + int(plain[0])
			j.Salt, j.Args = plain[1:n], plain[n:]
		}
	}
	return j, err
}

// JobQuery selects jobs.
type JobQuery struct {
	Before    call.JobID         // the last job of the previous page; zero: start at the newest
	Limit     int                // jobs at most
	Open      bool               // only those that are not closed
	Operator  string             // only this operator's; empty: everybody's
	Search    *auditindex.Search // only those whose audit record matches; nil: all
	WithNames bool               // The jobs have their machines.
}

func (q JobQuery) columns() string {
	if q.WithNames {
		return strings.NewReplacer("'', ''", "names, unknown_names", "bare, NULL", "bare, delegated").Replace(briefColumns)
	}
	return briefColumns
}

// Jobs returns jobs, the newest first. So that a page does not grow with the fleet, it omits signatures,
// certificates, arguments, salts and machines, and cuts targets to 1,000 characters.
func (r *Reader) Jobs(ctx context.Context, q JobQuery) ([]Job, error) {
	if q.Search != nil {
		return r.searchJobs(ctx, q)
	}
	query, args := "SELECT "+q.columns()+" FROM jobs", []any{}
	word := " WHERE "
	where := func(text string, arg any) {
		args = append(args, arg)
		query += word + fmt.Sprintf(text, len(args))
		word = " AND "
	}
	if !q.Before.IsZero() {
		where("id < $%d", q.Before[:])
	}
	if q.Operator != "" {
		where("operator = $%d", q.Operator)
	}
	if q.Open {
		where("closed_ms = $%d", 0)
	}
	args = append(args, q.Limit)
	query += fmt.Sprintf(" ORDER BY id DESC LIMIT $%d", len(args))
	return scan.All(ctx, r.q, scanJob, query, args...)
}

// OpenJobs returns the jobs that are not closed. At startup these are the jobs that the previous process
// left unfinished.
func (db *DB) OpenJobs(ctx context.Context) ([]Job, error) {
	const query = "SELECT " + readColumns + " FROM jobs WHERE closed_ms = 0 ORDER BY num"
	jobs, err := scan.All(ctx, db.q, db.scanWholeJob, query)
	if err != nil {
		return nil, err
	}
	for i := range jobs {
		if err := db.restoreNames(ctx, &jobs[i]); err != nil {
			return nil, err
		}
	}
	return jobs, nil
}

// jobNumber returns the key that the results of a job are stored under.
func jobNumber(ctx context.Context, r *Reader, id call.JobID) (int64, error) {
	return scan.One(ctx, r.q, scan.Int, "job "+id.String(), "SELECT num FROM jobs WHERE id = $1", id[:])
}
