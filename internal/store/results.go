package store

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
	"dominion/internal/text/errtext"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
)

// MaxGroups is how many groups of results one job may have.
const MaxGroups = 1 << 20

const resultColumns = "id, record, machines, status, code, cut, dropped, sum, names, detail, took, output, cause"

// causeInDetail is the cause of the rows from before format 8.
const causeInDetail = "?"

// AddResults stores groups of results of a job, and appends for each the audit
// record that vouches for it.
func (tx *Tx) AddResults(ctx context.Context, jobID call.JobID, groups []job.Group) error {
	return tx.addResults(ctx, jobID, groups, "results")
}

func (tx *Tx) addResults(ctx context.Context, jobID call.JobID, groups []job.Group, action string) error {
	num, err := tx.jobNumber(ctx, jobID)
	if err != nil {
		return err
	}
	rows := make([]any, 0, 13*len(groups))
	size := int64(0)
	for i := range groups {
		g := &groups[i]
		if g.Number < 0 || g.Number >= MaxGroups {
			return call.Errorf(call.TooMany, "job %s has more than %d groups of results", jobID, MaxGroups)
		}
		sum := sha256.Sum256(g.Output)
		if g.Record, err = tx.Audit(resultRecord(g, tx.w.db.opt.Overlord, action, jobID, sum)); err != nil {
			return err
		}
		size += int64(len(g.Output))
		rows = append(rows, num<<20|int64(g.Number), g.Record, g.Count, int64(g.Status), int64(g.Code), int64(g.Cut), 0,
			sum[:], g.Folded, g.Detail, packTook(g.Took), g.Output, string(g.Cause))
	}
	if err := tx.insert(ctx, engine.Into{Table: "results", Columns: resultColumns}, rows); err != nil || size == 0 {
		return err
	}
	tx.outputBytes += size
	tx.outputs = append(tx.outputs, output{num, size})
	return nil
}

// countOutputs adds the group's output sizes to the total of each job.
func (tx *Tx) countOutputs(ctx context.Context) error {
	sums := make(map[int64]int64)
	for _, o := range tx.outputs {
		sums[o.job] += o.bytes
	}
	for num, bytes := range sums {
		if err := tx.exec(ctx, "UPDATE jobs SET output_bytes = output_bytes + $1 WHERE num = $2", bytes, num); err != nil {
			return err
		}
	}
	return nil
}

// maxJobs bounds the job numbers kept in memory.
const maxJobs = 1024

// jobNumber caches the function of that name, because the writer looks up the same jobs repeatedly.
func (tx *Tx) jobNumber(ctx context.Context, id call.JobID) (int64, error) {
	jobs := tx.w.jobs
	if num, ok := jobs[id]; ok {
		return num, nil
	}
	num, err := jobNumber(ctx, &tx.Reader, id)
	if err == nil {
		tx.w.keepJob(id, num)
	}
	return num, err
}

// keepJob caches the number of a job that expects results.
func (w *writer) keepJob(id call.JobID, num int64) {
	if len(w.jobs) >= maxJobs {
		clear(w.jobs)
	}
	w.jobs[id] = num
}

func resultRecord(g *job.Group, overlord, action string, jobID call.JobID, sum [sha256.Size]byte) *auditpb.Record {
	sent := g.Sum
	if sent == ([sha256.Size]byte{}) {
		sent = sum
	}
	digest := storedResult(g, sum).Digest()
	return &auditpb.Record{
		Actor: "overlord/" + overlord, Action: action, Subject: jobID.String(), Digest: digest[:],
		Results: &auditpb.Results{
			Job: jobID[:], Group: uint64(g.Number), Names: g.Folded, Status: uint32(g.Status), Code: uint32(g.Code), Detail: g.Detail,
			OutputSha256: sent[:], StoredSha256: sum[:],
		},
	}
}

func storedResult(g *job.Group, sum audit.Hash) audit.StoredResult {
	return audit.StoredResult{
		Names: g.Folded, Count: g.Count, Status: uint32(g.Status), Code: uint32(g.Code), Detail: g.Detail,
		Output: g.Output, Dropped: g.Dropped, Sum: sum, Cut: g.Cut, Took: g.Took,
	}
}

type storedGroup struct {
	job.Group
	sum audit.Hash
	// dropped is 0 while the output counts towards the limit. Afterwards it is 1 plus the bytes that were removed, or
	// just 1 if their number is unknown.
	dropped uint64
}

// countRemoved returns the group for a reader, whose Cut includes what was removed later.
func (g *storedGroup) countRemoved() job.Group {
	group := g.Group
	if g.Dropped && sha256.Sum256(g.Output) != g.sum {
		group.Cut += max(g.dropped-1, 1)
	}
	return group
}

func scanResult(s scan.Row) (storedGroup, error) {
	var g storedGroup
	var id int64
	var sum, took []byte
	err := s.Scan(&id, &g.Record, &g.Count, &g.Status, &g.Code, &g.Cut, &g.dropped, &sum, &g.Folded,
		&g.Detail, &took, &g.Output, &g.Cause)
	g.Number, g.sum, g.Took = int(id&(MaxGroups-1)), hashOf(sum), unpackTook(took)
	g.Dropped = g.dropped > 0
	if g.Cause == causeInDetail {
		g.Cause = errtext.ReadCause(g.Result())
	}
	return g, err
}

// resultsPerPage is the page size for reading results. An output has at most 1 MiB.
const resultsPerPage = 16

// Results yields the groups of a job from number first on, in their order.
func (r *Reader) Results(ctx context.Context, jobID call.JobID, first int) iter.Seq2[job.Group, error] {
	return r.results(ctx, jobID, first, false)
}

func (r *Reader) results(ctx context.Context, jobID call.JobID, first int, late bool) iter.Seq2[job.Group, error] {
	return func(yield func(job.Group, error) bool) {
		num, err := jobNumber(ctx, r, jobID)
		if err != nil {
			yield(job.Group{}, err)
			return
		}
		for g, err := range scan.Paged(resultsPerPage, func(last *storedGroup) ([]storedGroup, error) {
			at := num<<20 | int64(first)
			if last != nil {
				at = num<<20 + int64(last.Number+1)
			}
			return scan.All(ctx, r.q, scanResult, "SELECT "+resultColumns+" FROM results WHERE id >= $1 AND id < $2 AND late = $3 ORDER BY id LIMIT $4",
				at, (num+1)<<20, column.Bit(late), resultsPerPage)
		}) {
			if !yield(g.countRemoved(), err) {
				return
			}
		}
	}
}

// CountResults returns how many groups of results a job has.
func (r *Reader) CountResults(ctx context.Context, jobID call.JobID) (int, error) {
	num, err := jobNumber(ctx, r, jobID)
	if err != nil {
		return 0, err
	}
	n, err := scan.One(ctx, r.q, scan.Int, "results", "SELECT count(*) FROM results WHERE id >= $1 AND id < $2 AND late = 0", num<<20, (num+1)<<20)
	return int(n), err
}

// Warnings returns the successful groups of a job that have a detail. It reads only their machines and their detail.
func (r *Reader) Warnings(ctx context.Context, jobID call.JobID) ([]job.Group, error) {
	num, err := jobNumber(ctx, r, jobID)
	if err != nil {
		return nil, err
	}
	scanWarning := func(s scan.Row) (g job.Group, err error) {
		err = s.Scan(&g.Folded, &g.Detail)
		return g, err
	}
	const query = "SELECT names, detail FROM results WHERE id >= $1 AND id < $2 AND code = 0 AND detail <> ''"
	return scan.All(ctx, r.q, scanWarning, query, num<<20, (num+1)<<20)
}

// StoredResult returns one group for the verification of the audit log. The error wraps audit.ErrNoResult
// if the group is missing.
func (r *Reader) StoredResult(ctx context.Context, jobID []byte, group uint64) (audit.StoredResult, error) {
	g, err := scan.One(ctx, r.q, scanResult, "result", "SELECT "+resultColumns+" FROM results WHERE id = (SELECT num FROM jobs WHERE id = $1) * 1048576 + $2", jobID, int64(group))
	if errors.Is(err, ErrNotFound) {
		err = fmt.Errorf("group %d of job %x: %w", group, jobID, audit.ErrNoResult)
	}
	return storedResult(&g.Group, g.sum), err
}

// StoredResults counts the groups whose records come before index size.
func (r *Reader) StoredResults(ctx context.Context, size int64) (int64, error) {
	return scan.One(ctx, r.q, scan.Int, "results", "SELECT count(*) FROM results WHERE record < $1", size)
}

// droppable selects the jobs whose outputs may be removed. The small output of a terminal stays as long as its job,
// because it holds the digest of the recording.
const (
	droppable        = "output_bytes > 0 AND NOT " + isTerminalDigest
	isTerminalDigest = "(method = 'terminal.open' AND output_bytes BETWEEN 1 AND 1024)"
)

// oldestOutputs finds the jobs whose outputs are dropped next. An operator with more than $1 bytes loses
// outputs first, and so cannot push out those of others.
const oldestOutputs = `SELECT num, output_bytes, id FROM jobs WHERE closed_ms > 0 AND ` + droppable + ` AND operator = COALESCE((
	SELECT operator FROM jobs WHERE closed_ms > 0 AND ` + droppable + `
	GROUP BY operator HAVING SUM(output_bytes) > CAST($1 AS BIGINT) ORDER BY SUM(output_bytes) DESC LIMIT 1
), operator) ORDER BY closed_ms LIMIT 64`

const outputSizes = `SELECT id, length(output) FROM results WHERE id >= $1 AND id < $2 AND length(output) > 0
	AND dropped = 0 ORDER BY id LIMIT $3`

// dropOldest abridges the outputs of the oldest closed jobs until excess bytes are freed or the budget is used up.
// The rows stay, marked as dropped, and an audit record notes the removal. share is that of one operator.
func (tx *Tx) dropOldest(ctx context.Context, excess, share int64, left pruneBudget) error {
	jobs, err := scan.All(ctx, tx, scanJobOutputs, oldestOutputs, share)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if excess <= 0 || left.none() {
			break
		}
		from, to := j.num<<20, (j.num+1)<<20
		before := left.bytes
		end, err := left.take(ctx, tx, outputSizes, from, to)
		if err != nil {
			return err
		}
		if end < to { // The next transaction drops the rest.
			j.size = before - left.bytes
		}
		hasRemoved, err := tx.abridgeOutputs(ctx, from, end)
		if err != nil {
			return err
		}
		if err := tx.recordDrop(ctx, j, hasRemoved, "overlord/"+tx.w.db.opt.Overlord, "to make room"); err != nil {
			return err
		}
		excess -= j.size
	}
	return nil
}

// jobOutputs is a job with the size of its stored outputs.
type jobOutputs struct {
	num, size int64
	id        []byte
}

func scanJobOutputs(s scan.Row) (j jobOutputs, err error) {
	err = s.Scan(&j.num, &j.size, &j.id)
	return j, err
}

// abridgeOutputs leaves only the small fields of the outputs in the rows from from up to end. It reports whether any
// had more.
func (tx *Tx) abridgeOutputs(ctx context.Context, from, end int64) (hasRemoved bool, _ error) {
	const selectRows = "SELECT id FROM results WHERE id >= $1 AND id < $2 AND length(output) > 0 AND dropped = 0"
	ids, err := scan.All(ctx, tx, scan.Int, selectRows, from, end)
	if err != nil {
		return false, err
	}

	for _, id := range ids {
		output, err := scan.One(ctx, tx, scan.Bytes, "output", "SELECT output FROM results WHERE id = $1", id)
		if err != nil {
			return false, err
		}
		kept := steps.Abridge(output)
		removed := int64(len(output) - len(kept))
		hasRemoved = hasRemoved || removed > 0
		err = tx.exec(ctx, "UPDATE results SET output = $1, dropped = $2 WHERE id = $3", kept, 1+removed, id)
		if err != nil {
			return false, err
		}
	}
	return hasRemoved, nil
}

// dropOutputs removes all outputs of a job, with their small fields.
func (tx *Tx) dropOutputs(ctx context.Context, j jobOutputs, actor, why string) error {
	const dropRows = `UPDATE results SET output = NULL,
		dropped = CASE WHEN dropped = 0 THEN 1 ELSE dropped END + length(output)
		WHERE id >= $1 AND id < $2 AND output IS NOT NULL`
	if err := tx.exec(ctx, dropRows, j.num<<20, (j.num+1)<<20); err != nil {
		return err
	}
	return tx.recordDrop(ctx, j, true, actor, why)
}

// recordDrop takes j.size bytes off the outputs of a job. hasRemoved is false if they were all small, and so stay.
func (tx *Tx) recordDrop(ctx context.Context, j jobOutputs, hasRemoved bool, actor, why string) error {
	const markJob = "UPDATE jobs SET output_bytes = output_bytes - $1, dropped = dropped | $2 WHERE num = $3"
	if err := tx.exec(ctx, markJob, j.size, column.Bit(hasRemoved), j.num); err != nil {
		return err
	}
	tx.outputBytes -= j.size
	_, err := tx.Audit(&auditpb.Record{
		Actor: actor, Action: audit.ActionDropped, Subject: call.JobID(j.id).String(),
		Detail: fmt.Sprintf("%d bytes of output removed %s", j.size, why),
	})
	return err
}

// packTook encodes durations as uvarints of microseconds.
func packTook(took []time.Duration) []byte {
	b := make([]byte, 0, 3*len(took))
	for _, t := range took {
		b = binary.AppendUvarint(b, uint64(max(t.Microseconds(), 0)))
	}
	return b
}

// unpackTook reverses packTook, and stops at invalid input.
func unpackTook(b []byte) []time.Duration {
	var out []time.Duration
	for len(b) > 0 {
		us, n := binary.Uvarint(b)
		if n <= 0 {
			break
		}
		out = append(out, time.Duration(us)*time.Microsecond)
		b = b[n:]
	}
	return out
}
