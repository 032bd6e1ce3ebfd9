package audit

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
)

// Row is one leaf as it is stored.
type Row struct {
	Index int64
	Leaf  []byte // empty: it was removed, see Pruned
	Hash  Hash   // as stored beside it
	Note  Note   // of an order; empty: none
}

// StoredResult holds the fields of a stored group of results that its record vouches for.
type StoredResult struct {
	Names   string // folded
	Count   int
	Status  uint32
	Code    uint32
	Detail  string
	Output  []byte // as stored
	Dropped bool   // the output was removed to free space, or redacted; Sum remains
	Sum     Hash   // SHA-256 of the output as first stored
	Cut     uint64
	Took    []time.Duration
}

// Digest returns Record.digest of a "results" record. It covers the whole row except the job and the group
// number, which the record names. It is SHA-256 over: "dominion-result-v1"; the names and the detail, each
// prefixed with its length; count, status, code, cut, the number of durations and each duration in
// microseconds; and Sum. All numbers are u64 big-endian.
func (s StoredResult) Digest() Hash {
	b := make([]byte, 0, 128+len(s.Names)+len(s.Detail)+8*len(s.Took))
	b = append(b, "dominion-result-v1"...)
	b = append(binary.BigEndian.AppendUint64(b, uint64(len(s.Names))), s.Names...)
	b = append(binary.BigEndian.AppendUint64(b, uint64(len(s.Detail))), s.Detail...)
	for _, n := range [...]uint64{uint64(s.Count), uint64(s.Status), uint64(s.Code), s.Cut, uint64(len(s.Took))} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	for _, t := range s.Took {
		b = binary.BigEndian.AppendUint64(b, uint64(max(t.Microseconds(), 0)))
	}
	return sha256.Sum256(append(b, s.Sum[:]...))
}

// ErrNoResult is returned by a resultSource that has no such row.
var ErrNoResult = errors.New("no such result")

// ClosedJob holds the outcome of a job that its record vouches for.
type ClosedJob struct {
	Counts call.Counts
	Reason string // why it ended early; empty: it did not
}

// Digest returns Record.digest of a "closed" record: SHA-256 over "dominion-closed-v1", then targeted,
// answered, failed, unreachable and skipped, all u64 big-endian, and the reason.
func (j ClosedJob) Digest() Hash {
	b := append(make([]byte, 0, 64+len(j.Reason)), "dominion-closed-v1"...)
	c := j.Counts
	for _, n := range [...]int{c.Targeted, c.Answered, c.Failed, c.Unreachable, c.Skipped} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return sha256.Sum256(append(b, j.Reason...))
}

// A logSource reads a stored log. *store.DB is the real one.
type logSource interface {
	// LogHead returns the newest stored checkpoint (nil if none) and the highest record index plus one,
	// both from the same snapshot.
	LogHead(ctx context.Context) (note []byte, size int64, err error)
	// LogRows returns the rows with from <= index < to, in order.
	LogRows(ctx context.Context, from, to int64) iter.Seq2[Row, error]
	// LogCheckpoints returns the stored checkpoints of at most size records, smallest first.
	LogCheckpoints(ctx context.Context, size int64) iter.Seq2[[]byte, error]
	// LogNode returns a stored node; level is at least NodeLevel.
	LogNode(ctx context.Context, level int, number int64) (Hash, error)
}

type resultSource interface {
	// StoredResult returns one group. The error wraps ErrNoResult if it does not exist.
	StoredResult(ctx context.Context, job []byte, group uint64) (StoredResult, error)
	// StoredResults counts the groups whose records come before index size.
	StoredResults(ctx context.Context, size int64) (int64, error)
	// ClosedJob returns a job's outcome. The error wraps ErrNoResult if the job is missing or open.
	ClosedJob(ctx context.Context, job string) (ClosedJob, error)
}

// VerifyOptions configure Verify.
type VerifyOptions struct {
	Keys     []LogKey                     // keys that may have signed checkpoints; at least one
	Outside  []byte                       // the newest checkpoint kept outside the database; nil: none is known
	Progress func(done, total int64)      // called periodically; may be nil
	Each     func(index int64, r *Record) // called for every good record; may be nil
	MaxGone  int                          // missing jobs after which Verify reads ahead for explanations; 0: a million
}

// Problem is the first fault that Verify found.
type Problem struct {
	Index int64  // of the first bad record; -1: no particular record
	What  string // readable text that names the record
}

// Report is the result of Verify.
type Report struct {
	Size    int64 // records checked
	Root    Hash  // of those records
	Results int64 // stored groups of results compared
	Dropped int64 // groups whose output was removed to free space, or redacted
	Pruned  int64 // records of which only the hash is left
	Problem *Problem
}

// Verify checks a whole log: each leaf, the stored tree nodes, every stored checkpoint and its signature,
// the checkpoint outside the database, each group of results, and each job's outcome. A later record must
// account for anything that is missing. The Report names the first bad record. An error means that the log
// could not be read.
func Verify(ctx context.Context, log logSource, results resultSource, opt VerifyOptions) (*Report, error) {
	v := &verifier{ctx: ctx, log: log, results: results, opt: opt, report: &Report{}, dropped: make(map[string]int64), gone: make(map[call.JobID]int64), emptied: -1}
	v.redacted = make(map[int64]Hash)
	err := v.run()
	if p, ok := errors.AsType[*problemError](err); ok {
		v.report.Problem = &p.Problem
		err = nil
	}
	v.report.Size, v.report.Root = v.tree.Size(), v.tree.Root()
	if err != nil {
		return v.report, fmt.Errorf("verify audit log: %w", err)
	}
	return v.report, nil
}

type problemError struct{ Problem }

func (e *problemError) Error() string { return e.What }

func bad(index int64, format string, args ...any) error {
	return &problemError{Problem{Index: index, What: fmt.Sprintf(format, args...)}}
}

type verifier struct {
	ctx     context.Context //nolint:containedctx // of the one call of Verify that this lives for
	log     logSource
	results resultSource
	opt     VerifyOptions
	report  *Report

	tree    Tree
	good    int64 // size of the newest checkpoint that matched
	signed  int64 // size of the stored checkpoint read last
	buf     []Hash
	total   int64            // records expected
	cut     string           // the reason for total, for messages
	dropped map[string]int64 // jobs with a removed output, and the first such record

	gone     map[call.JobID]int64 // jobs with missing data, and the first record that refers to it
	redacted map[int64]Hash       // These records may lack content, according to later ones.
	emptied  int64                // index of the last record without content; -1: none
	below    int64                // records before this index may lack content, according to later ones
}

func (v *verifier) run() error {
	newest, size, err := v.log.LogHead(v.ctx)
	if err != nil {
		return err
	}
	outside, err := v.heads(newest, size)
	if err != nil {
		return err
	}
	next, stop := iter.Pull2(v.log.LogCheckpoints(v.ctx, size))
	defer stop()
	if err := v.walk(size, outside, next); err != nil {
		return err
	}
	if v.tree.Size() < v.total {
		return bad(v.tree.Size(), "records %d to %d are missing: %s", v.tree.Size(), v.total-1, v.cut)
	}
	if err := v.checkRemovals(); err != nil {
		return err
	}
	n, err := v.results.StoredResults(v.ctx, size)
	if err == nil && n > v.report.Results {
		err = bad(-1, "%d stored groups of results have no record in the audit log", n-v.report.Results)
	}
	return err
}

// heads reads the newest checkpoints and sets the number of records to expect.
func (v *verifier) heads(newest []byte, size int64) (outside *Checkpoint, err error) {
	if newest == nil {
		if size > 0 {
			return nil, bad(-1, "the audit log has %d records but no checkpoint", size)
		}
	} else {
		c, err := v.open(newest)
		if err != nil {
			return nil, bad(-1, "cannot verify the newest stored checkpoint: %v", err)
		}
		if v.total, v.cut = c.Size, fmt.Sprintf("the newest stored checkpoint covers %d records",
			c.Size); size > c.Size {
			return nil, bad(c.Size, "records %d to %d are not covered by a checkpoint", c.Size, size-1)
		}
	}
	if v.opt.Outside == nil {
		return nil, nil
	}
	c, err := v.open(v.opt.Outside)
	if err != nil {
		return nil, bad(-1, "cannot verify the checkpoint kept outside the database: %v", err)
	}
	if c.Size > v.total {
		v.total, v.cut = c.Size, fmt.Sprintf("the checkpoint kept outside the database covers %d records, so the "+
			"log was truncated or is an older copy (after a restore from a backup, run: dominion recover)", c.Size)
	}
	return &c, nil
}

func (v *verifier) open(note []byte) (Checkpoint, error) {
	err := fmt.Errorf("%w: no audit log key is available to verify it", ErrCheckpoint)
	for _, key := range v.opt.Keys {
		var c Checkpoint
		if c, err = OpenCheckpoint(note, key); err == nil {
			return c, nil
		}
	}
	return Checkpoint{}, err
}

// walk reads the rows and the checkpoints in step.
func (v *verifier) walk(size int64, outside *Checkpoint, next func() ([]byte, error, bool)) error {
	pending, err := v.checkpoint(next)
	if err != nil {
		return err
	}
	for {
		for pending != nil && pending.Size == v.tree.Size() {
			if err := v.compare(*pending, "a stored checkpoint"); err != nil {
				return err
			}
			if pending, err = v.checkpoint(next); err != nil {
				return err
			}
		}
		if outside != nil && outside.Size == v.tree.Size() {
			if err := v.compare(*outside, "the checkpoint kept outside the database"); err != nil {
				return err
			}
		}
		if v.tree.Size() == size {
			return nil
		}
		end := size
		if pending != nil {
			end = min(end, pending.Size)
		}
		if outside != nil && outside.Size > v.tree.Size() {
			end = min(end, outside.Size)
		}
		before := v.tree.Size()
		if err := v.rows(end); err != nil {
			return err
		}
		if v.tree.Size() == before {
			return nil // the rest is missing; run reports that
		}
	}
}

// rows checks the rows up to the next checkpoint.
func (v *verifier) rows(end int64) error {
	for row, err := range v.log.LogRows(v.ctx, v.tree.Size(), end) {
		if err != nil {
			return err
		}
		if err := v.row(row); err != nil {
			return err
		}
		if v.opt.Progress != nil && v.tree.Size()%1000 == 0 {
			v.opt.Progress(v.tree.Size(), v.total)
		}
	}
	if v.tree.Size() < end && end < v.total {
		return bad(v.tree.Size(), "record %d is missing", v.tree.Size())
	}
	return nil
}

// checkpoint returns the next stored checkpoint, nil after the last one.
func (v *verifier) checkpoint(next func() ([]byte, error, bool)) (*Checkpoint, error) {
	note, err, ok := next()
	if err != nil || !ok {
		return nil, err
	}
	c, err := v.open(note)
	if err != nil {
		return nil, bad(-1, "cannot verify the checkpoint stored after record %d: %v", v.tree.Size()-1, err)
	}
	if c.Size <= v.signed {
		return nil, bad(-1, "the stored checkpoint of %d records is out of order", c.Size)
	}
	v.signed = c.Size
	return &c, nil
}

func (v *verifier) compare(c Checkpoint, which string) error {
	if v.tree.Root() == c.Root {
		v.good = c.Size
		return nil
	}
	if v.good == c.Size {
		return bad(-1, "%s for %d records differs from another checkpoint for the same records", which, c.Size)
	}
	return bad(v.good, "records %d to %d do not match %s", v.good, c.Size-1, which)
}

func (v *verifier) row(row Row) error {
	i := v.tree.Size()
	if row.Index != i {
		return bad(i, "record %d is missing: the next stored record is %d", i, row.Index)
	}
	empty := len(row.Leaf) == 0
	if !empty && LeafHash(row.Leaf) != row.Hash {
		return bad(i, "record %d was changed: its content does not match its hash in the log", i)
	}
	v.buf = v.tree.Append(v.buf[:0], row.Hash)
	for level := NodeLevel; level < len(v.buf); level++ {
		h, err := v.log.LogNode(v.ctx, level, i>>level)
		if err != nil || h != v.buf[level] {
			return bad(i>>level<<level, "the stored hash of records %d to %d was changed (%v)", i>>level<<level, i, err)
		}
	}
	if empty {
		v.emptied = max(v.emptied, i)
		v.report.Pruned++
		return nil
	}
	r, err := Decode(row.Leaf)
	if err != nil {
		return bad(i, "record %d: %v", i, err)
	}
	if err := v.note(row, r); err != nil {
		return err
	}
	return v.content(i, r)
}

// content checks the data that a record vouches for.
func (v *verifier) content(i int64, r *Record) error {
	if n := r.GetPruned().GetRecords(); n > uint64(i) {
		return bad(i, "record %d claims that %d earlier records were pruned, but there are not that many", i, n)
	}
	v.explain(r)
	if r.GetResults() != nil {
		if err := v.result(i, r); err != nil {
			return err
		}
	}
	if r.GetAction() == ActionClosed {
		if err := v.closed(i, r); err != nil {
			return err
		}
	}
	if v.opt.Each != nil {
		v.opt.Each(i, r)
	}
	return nil
}

// result compares a stored group of results with its record.
func (v *verifier) result(i int64, rec *Record) error {
	r := rec.GetResults()
	what := fmt.Sprintf("group %d of job %x", r.GetGroup(), r.GetJob())
	s, err := v.results.StoredResult(v.ctx, r.GetJob(), r.GetGroup())
	if errors.Is(err, ErrNoResult) && len(r.GetJob()) == len(call.JobID{}) {
		return v.noteMissing(i, call.JobID(r.GetJob()))
	}
	if err != nil {
		return err
	}
	v.report.Results++
	if s.Dropped {
		v.report.Dropped++
		job := call.JobID(r.GetJob()).String() // 16 bytes: the row was found by it
		if _, known := v.dropped[job]; !known {
			v.dropped[job] = i
		}
	} else if sum := sha256.Sum256(s.Output); sum != s.Sum || string(sum[:]) != string(r.GetStoredSha256()) {
		return bad(i, "record %d: the stored output of %s (%s) was changed", i, what, r.GetNames())
	}
	if d := s.Digest(); string(d[:]) != string(rec.GetDigest()) || !agree(r, s) {
		return bad(i, "record %d: the stored result of %s (%s) was changed", i, what, r.GetNames())
	}
	return nil
}

// closed compares a job's outcome with its record.
func (v *verifier) closed(i int64, rec *Record) error {
	j, err := v.results.ClosedJob(v.ctx, rec.GetSubject())
	if errors.Is(err, ErrNoResult) {
		id, err := call.ParseJobID(rec.GetSubject())
		if err != nil {
			return bad(i, "record %d: %v", i, err)
		}
		return v.noteMissing(i, id)
	}
	if err != nil {
		return err
	}
	if d := j.Digest(); string(d[:]) != string(rec.GetDigest()) {
		return bad(i, "record %d: the stored counts of job %s (%s) were changed", i, rec.GetSubject(), rec.GetDetail())
	}
	return nil
}

func agree(r *auditpb.Results, s StoredResult) bool {
	return r.GetNames() == s.Names && r.GetStatus() == s.Status && r.GetCode() == s.Code &&
		r.GetDetail() == s.Detail && string(r.GetStoredSha256()) == string(s.Sum[:])
}
