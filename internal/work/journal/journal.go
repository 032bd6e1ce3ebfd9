package journal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/framelog"
	"dominion/internal/sys/wallclock"
)

// How long a job is remembered.
const (
	// Keep is added to the expiry of a job's order.
	Keep = 10 * time.Minute
	// KeepUnheard is added to a job's end time if no overlord has confirmed that it stored the result. An
	// overlord that asks late must not be told that the job never ran.
	KeepUnheard = 24 * time.Hour
)

// Options configure a Journal.
type Options struct {
	// Entries is the number of jobs that are remembered; 0: 100,000, about 10 MB
	// of memory. When it is reached new jobs are refused until old ones expire.
	Entries int
	// Results bounds the bytes of results that no overlord has confirmed; 0: 64 MiB. At the limit new jobs
	// are refused, but running ones may still exceed it.
	Results int64
	// Sync bounds how many journals wait for their disk at a time; nil: no bound.
	Sync Limiter
	// Strict makes Open fail on a file that it cannot read to the end, instead of repairing the file.
	Strict bool
	// Now returns this machine's time; nil: time.Now.
	Now func() time.Time
	Log *slog.Logger // nil: silent
	// Memo returns bytes that become durable together with each result: at most MaxMemo, or none. It must not block.
	// It may be nil.
	Memo func() []byte
}

// A Limiter bounds how many journals of a process wait for their disk at a time.
type Limiter chan struct{}

// NewLimiter makes a Limiter for n at a time.
func NewLimiter(n int) Limiter { return make(Limiter, n) }

// A Journal is the record of one machine's jobs. It has no goroutine of its own and is safe for concurrent
// use. Concurrent writes share one fdatasync.
//
// Its methods return *call.Error. Unavailable means that the write failed. After a failed fdatasync all
// writes fail until the journal is opened again.
type Journal struct {
	opt    Options
	dir    *os.Root
	sync   func(*os.File) error
	writer *framelog.Writer[batch]
	retry  sync.Mutex // held while failed writes are retried
	id     [16]byte
	notes  []string

	files sync.RWMutex // held for writing while file is replaced; taken before mu
	file  *os.File     // written by the holder of the writer's lock

	retrySize int64 // a smaller file is not compacted; guarded by that lock

	clock *wallclock.Watch

	mu        sync.Mutex // guards the fields below
	offset    int64      // the file's end; changed by the holder of the writer's lock
	births    []int64    // as overlords reported them; see born
	floor     int64
	entries   map[call.JobID]entry
	names     []string // of overlords and methods
	index     map[string]uint16
	held      map[call.JobID]*fleetpb.Result // of finished jobs whose result is not in the file
	unwritten []record                       // records whose write failed
	unheard   int64                          // bytes of results that no overlord has stored
	live      int64                          // bytes of the file that are needed
	first     int64                          // no job expires before this time
	memo      []byte                         // the newest in the file

	labels   *os.File     // under mu; nil until the first Label
	labelled []call.JobID // under mu; by slot
}

// entry is what is remembered of one job, in about 100 bytes with its key.
type entry struct {
	expiry, ended    int64
	offset           int64  // of the finished record in the file; 0: it is not there
	size             uint32 // its length
	code             uint32
	overlord, method uint16
	state            uint8 // call.State
	flags            uint8
}

const (
	written  = 1 << iota // its start is in the file
	heard                // an overlord has stored the result
	cut                  // the file had no end for it when it was opened
	starting             // its start is being written
	ending               // its end is being written, and is not reported until then
)

func (e entry) is(flag uint8) bool { return e.flags&flag != 0 }

// until returns the time at which the job may be forgotten.
func (e entry) until() int64 {
	end := e.expiry + Keep.Milliseconds()
	switch {
	case e.state != uint8(call.Finished) || e.is(ending):
		return math.MaxInt64
	case e.is(heard) || !e.is(written):
		return end
	}
	return max(end, e.ended+KeepUnheard.Milliseconds())
}

// ID identifies the journal. A new journal has a new id.
func (j *Journal) ID() []byte { return j.id[:] }

// Notes describes, for people, the repairs that Open made.
func (j *Journal) Notes() []string { return j.notes }

// Birth returns the time at which the journal began, by an overlord's clock. It is zero until SetBirth. A
// birth in the future is ignored, because all clocks were ahead when it was set.
func (j *Journal) Birth() time.Time {
	j.mu.Lock()
	defer j.mu.Unlock()
	if born := j.born(); born != 0 {
		return time.UnixMilli(born)
	}
	return time.Time{}
}

// born returns the latest birth that is not in the future, or 0. An earlier one may come from a clock that
// was behind. The caller holds mu.
func (j *Journal) born() (born int64) {
	latest := j.opt.Now().Add(call.Tolerance).UnixMilli()
	for _, b := range j.births {
		if b <= latest {
			born = max(born, b)
		}
	}
	return born
}

// SetBirth records an overlord's time for the start of the journal, unless one is already set, and returns
// when it is on disk. A failed write is retried before the next job starts.
func (j *Journal) SetBirth(at time.Time) error {
	ms := at.UnixMilli()
	j.mu.Lock()
	if j.born() != 0 || ms <= 0 {
		j.mu.Unlock()
		return nil
	}
	j.births = append(j.births, ms)
	j.mu.Unlock()
	return j.write(record{kind: kindBirth, expiry: ms})
}

// Check tests whether a job may be received, without claiming it. The error is Repeated, or Expired if the
// job may have been forgotten.
func (j *Journal) Check(job call.JobID, expiry, now time.Time) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.forget(now.UnixMilli())
	return j.check(job, expiry)
}

func (j *Journal) check(job call.JobID, expiry time.Time) error {
	if job.IsZero() { // Its result would be read as a memo.
		return call.Errorf(call.Invalid, "the order has no job id")
	}
	if e, ok := j.entries[job]; ok {
		return call.Errorf(call.Repeated, "this machine has already received job %s (%s)",
			job, StateText(call.State(e.state)))
	}
	if expiry.UnixMilli() <= j.floor {
		return call.Errorf(call.Expired, "the order expired at %s, and this machine no longer has records of jobs "+
			"that old; check whether its clock was set back",
			expiry.UTC().Format(time.RFC3339))
	}
	return nil
}

// Receive claims a job that an overlord sent. The errors are those of Check, and
// Busy when a bound is reached. A claim is not on the disk: see Start.
func (j *Journal) Receive(job call.JobID, expiry time.Time, overlord, method string, now time.Time) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.forget(now.UnixMilli())
	if err := j.check(job, expiry); err != nil {
		return err
	}
	if err := j.room(); err != nil {
		return err
	}
	e := entry{expiry: expiry.UnixMilli(), state: uint8(call.Received)}
	var ok, too bool
	if e.overlord, ok = j.intern(overlord); ok {
		e.method, too = j.intern(method)
	}
	if !too {
		return call.Errorf(call.Busy, "this machine's journal has reached its limit of different overlords and methods")
	}
	if j.entries == nil {
		j.entries = make(map[call.JobID]entry)
	}
	j.entries[job] = e
	return nil
}

func (j *Journal) room() error {
	switch broken := j.writer.Broken(); {
	case broken != nil:
		return broken
	case len(j.entries) >= j.opt.Entries:
		return call.Errorf(call.Busy, "this machine's journal is full (%d jobs), and accepts no more until the "+
			"oldest expires", len(j.entries))
	case j.unheard >= j.opt.Results:
		return call.Errorf(call.Busy, "%d bytes of results on this machine are waiting for an overlord to store them",
			j.unheard)
	}
	return nil
}

// Withdraw forgets a claimed job that was not started, as if it had never arrived.
func (j *Journal) Withdraw(job call.JobID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if e := j.entries[job]; e.state == uint8(call.Received) && !e.is(starting|written) {
		delete(j.entries, job)
	}
}

// Start returns when the job's start is on disk, along with any records whose write failed earlier. After
// an error the job is not started, and may be withdrawn.
func (j *Journal) Start(job call.JobID) error {
	if err := j.Ready(); err != nil {
		return err
	}
	j.mu.Lock()
	e, ok := j.entries[job]
	if !ok || e.state != uint8(call.Received) || e.is(starting|written) {
		j.mu.Unlock()
		return call.Errorf(call.Internal, "job %s cannot start: %s", job, StateText(call.State(e.state)))
	}
	if j.unheard >= j.opt.Results {
		err := j.room()
		j.mu.Unlock()
		return err
	}
	e.flags |= starting
	j.entries[job] = e
	r := record{kind: kindStarted, job: job, expiry: e.expiry, overlord: j.names[e.overlord], method: j.names[e.method]}
	j.mu.Unlock()
	err := j.append(r)
	if err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		e = j.entries[job]
		e.flags &^= starting
		j.entries[job] = e
	}
	return err
}

// Finish stores a result, which the caller must not change afterwards, and returns when it is on disk.
// After an error the result stays in memory, and is written before the next job starts. The result of a
// job that was not started is never written: the job did not run, so forgetting it is harmless.
func (j *Journal) Finish(job call.JobID, r *fleetpb.Result) error {
	r = fit(r)
	ended := j.opt.Now().UnixMilli()
	j.mu.Lock()
	e, ok := j.entries[job]
	switch {
	case !ok:
		j.mu.Unlock()
		return nil
	case e.state == uint8(call.Finished):
		j.mu.Unlock()
		return call.Errorf(call.Internal, "job %s finished twice", job)
	}
	e.state, e.code, e.ended = uint8(call.Finished), r.Code, ended
	j.first = min(j.first, e.until())
	if e.is(written) {
		e.flags |= ending
	}
	j.entries[job] = e
	if j.held == nil {
		j.held = make(map[call.JobID]*fleetpb.Result)
	}
	j.held[job] = r // until it is on disk
	j.unheard += weight(r)
	j.mu.Unlock()
	if !e.is(written) {
		return nil
	}
	err := j.write(record{kind: kindFinished, job: job, ended: ended, result: r})
	j.mu.Lock()
	defer j.mu.Unlock()
	if e, ok := j.entries[job]; ok {
		e.flags &^= ending
		j.entries[job] = e
		j.first = min(j.first, e.until())
	}
	return err
}

// fit returns a copy of r within the limits of a record.
func fit(r *fleetpb.Result) *fleetpb.Result {
	out := &fleetpb.Result{Code: r.Code, Detail: r.Detail[:min(len(r.Detail), maxDetail)], Output: r.Output, TookUs: r.TookUs}
	if len(r.Output) > maxOutput {
		out.Code, out.Output = uint32(call.Internal), nil
		out.Detail = fmt.Sprintf("the method ran, but its output is too large: %d bytes (the limit is %d)",
			len(r.Output), maxOutput)
	}
	return out
}

func weight(r *fleetpb.Result) int64 { return int64(len(r.Output) + len(r.Detail)) }

// Release records that an overlord has stored a job's result. The next compaction drops the result, and
// the job is forgotten once Keep has passed after its order's expiry.
func (j *Journal) Release(job call.JobID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e, ok := j.entries[job]
	if !ok || e.state != uint8(call.Finished) || e.is(heard) {
		return
	}
	e.flags |= heard
	j.entries[job] = e
	if r := j.held[job]; r != nil {
		j.unheard -= weight(r)
		if !e.is(written) {
			j.drop(job)
		}
	} else {
		j.unheard -= int64(e.size)
	}
	j.live -= int64(e.size)
	j.first = min(j.first, e.until())
	if e.is(written) {
		j.writer.AppendLazily(record{kind: kindReleased, job: job}.joinBatch)
	}
}

// drop removes a result from held. The caller holds mu.
func (j *Journal) drop(job call.JobID) {
	delete(j.held, job)
	if len(j.held) == 0 {
		j.held = nil
	}
}

// intern returns a number for a name. The caller holds mu.
func (j *Journal) intern(name string) (uint16, bool) {
	if i, ok := j.index[name]; ok {
		return i, true
	}
	if len(j.names) > math.MaxUint16 || len(name) > math.MaxUint8 {
		return 0, false
	}
	if j.index == nil {
		j.index = make(map[string]uint16)
	}
	i := uint16(len(j.names))
	j.names = append(j.names, name)
	j.index[name] = i
	return i, true
}

// Owner returns the overlord that sent a job; false when the job is not known.
func (j *Journal) Owner(job call.JobID) (string, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e, ok := j.entries[job]
	if !ok {
		return "", false
	}
	return j.names[e.overlord], true
}

// Find returns a job's state, or zero if it is not known, and the result of a finished job. An error means
// that the result could not be read from disk.
func (j *Journal) Find(job call.JobID) (call.State, *fleetpb.Result, error) {
	j.files.RLock() // keeps compaction from replacing the file
	defer j.files.RUnlock()
	j.mu.Lock()
	e, r := j.entries[job], j.held[job]
	method := ""
	if e.is(cut) {
		method = j.names[e.method]
	}
	j.mu.Unlock()
	switch {
	case e.is(ending):
		return call.Started, nil, nil
	case e.state != uint8(call.Finished) || r != nil:
		return call.State(e.state), r, nil
	case e.is(cut):
		return call.Finished, unknownEnd(method), nil
	case e.offset == 0:
		return call.Finished, &fleetpb.Result{Code: e.code, Detail: "the result was stored by an overlord and is no " +
			"longer kept on this machine"}, nil
	}
	b := make([]byte, e.size)
	_, err := j.file.ReadAt(b, e.offset)
	var rec record
	if err == nil {
		rec, err = parseRecord(b)
	}
	if err == nil && (rec.kind != kindFinished || rec.job != job) {
		err = fmt.Errorf("%w: found a different record than expected", ErrFile)
	}
	if err != nil {
		return call.Finished, nil, call.Errorf(call.Unavailable, "read the result of job %s from this machine's journal: %v", job, err)
	}
	return call.Finished, rec.result, nil
}

// Finished returns at most limit ended jobs of an overlord whose results it has not confirmed, in any
// order.
func (j *Journal) Finished(overlord string, limit int) []call.JobID {
	j.mu.Lock()
	defer j.mu.Unlock()
	who, ok := j.index[overlord]
	if !ok {
		return nil
	}
	var out []call.JobID
	for job, e := range j.entries {
		if len(out) >= limit {
			break
		}
		if e.overlord == who && e.state == uint8(call.Finished) && !e.is(heard|ending) {
			out = append(out, job)
		}
	}
	return out
}

// Len returns the number of jobs that are remembered.
func (j *Journal) Len() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.entries)
}

// Durable returns the number of bytes of the file that are synced to disk.
func (j *Journal) Durable() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.offset
}

// Close writes pending records and closes the file. Later writes fail.
func (j *Journal) Close() error {
	err := j.Ready()
	j.writer.Lock()
	defer j.writer.Unlock()
	j.writer.Flush()
	j.writer.Close()
	j.files.Lock()
	defer j.files.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.labels != nil {
		err = errors.Join(err, j.labels.Close())
	}
	return errors.Join(err, j.file.Close(), j.dir.Close())
}

// StateText describes the state of a job in a message.
func StateText(s call.State) string {
	return cmp.Or(map[call.State]string{
		call.Received: "it is pending", call.Started: "it is running",
		call.Finished: "it has finished",
	}[s], "it is unknown")
}
