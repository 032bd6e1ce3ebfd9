package agent

import (
	"slices"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/wallclock"
	"dominion/internal/work/journal"
	"dominion/module"
)

// Limits of the states that are kept in memory.
const (
	bookKeep    = 10 * time.Minute // a job id is remembered until its order's expiry plus this
	bookJobs    = 1_000_000        // job ids; about 120 MB when full
	bookResults = 16 << 20         // bytes of results that no overlord has stored yet
)

// A claimer ensures that a job id runs at most once on this machine.
type claimer interface {
	// Check tests whether the job may be received, without claiming it. The error is a *call.Error with
	// Repeated or Expired.
	Check(job call.JobID, expiry, now time.Time) error
	// Receive claims the job, which an overlord sent: its state is call.Received
	// from now on. Errors are those of Check, Busy and Unavailable.
	Receive(job call.JobID, expiry time.Time, overlord, method string, now time.Time) error
	// Withdraw forgets a claim that was not started: the job may come again.
	Withdraw(job call.JobID)
}

// A runner records the progress of a job. A state only moves forward.
type runner interface {
	// Start is called before the method runs. After an error the method must not run.
	Start(job call.JobID) error
	// Finish stores the result before it is sent. An error is about the storage; the result is still sent.
	Finish(job call.JobID, r *fleetpb.Result) error
}

// workStates is what an accepted call needs of callStates.
type workStates interface {
	runner
	Withdraw(job call.JobID)
}

// A keeper keeps results for overlords that ask again.
type keeper interface {
	// Owner returns the overlord that sent a job; false when the job is not known.
	Owner(job call.JobID) (string, bool)
	// Find returns a job's state, or zero if it is not known, and the result of a finished job.
	Find(job call.JobID) (call.State, *fleetpb.Result, error)
	// Finished returns at most limit jobs of an overlord that have ended and are not released.
	Finished(overlord string, limit int) []call.JobID
	// Release records that an overlord has stored a job's result.
	Release(job call.JobID)
}

// callStates tracks the state of each call on this machine: call.Received, call.Started, call.Finished. A
// job id is forgotten only when its order can no longer be accepted.
type callStates interface {
	claimer
	runner
	keeper
}

// jobStates holds an agent's jobs: those of read-only methods in memory, all others in the journal, if
// there is one.
type jobStates struct {
	memory memoryStates
	disk   *journal.Journal // nil: everything is in memory
	id     []byte           // sent in HELLO

	mu    sync.Mutex
	birth time.Time // used without a journal; zero: not set yet
	also  []secondSender
	next  int // index of the oldest in also, once it is full
}

// maxAlso is the number of recent second senders that are remembered.
const maxAlso = 1024

// secondSender records that an overlord sent an order that another had sent before.
type secondSender struct {
	job      call.JobID
	overlord string
}

// addSecondSender records that an overlord sent a verified order that is already known here, which entitles it to ask
// for the outcome. If several routes lead to this machine, the first may have failed after delivery.
func (b *jobStates) addSecondSender(job call.JobID, overlord string) {
	s := secondSender{job, overlord}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case slices.Contains(b.also, s):
	case len(b.also) < maxAlso:
		b.also = append(b.also, s)
	default:
		b.also[b.next] = s
		b.next = (b.next + 1) % maxAlso
	}
}

// broughtBy reports whether addSecondSender has recorded this job and overlord.
func (b *jobStates) broughtBy(job call.JobID, overlord string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(b.also, secondSender{job, overlord})
}

// of returns the callStates of a method's jobs.
func (b *jobStates) of(e module.Effect) callStates {
	if b.disk == nil || e == module.Read {
		return &b.memory
	}
	return b.disk
}

func (b *jobStates) all() []callStates {
	if b.disk == nil {
		return []callStates{&b.memory}
	}
	return []callStates{b.disk, &b.memory}
}

// Check returns nil if a job is new, and otherwise a *call.Error with Repeated or Expired.
func (b *jobStates) Check(job call.JobID, expiry, now time.Time) error {
	for _, k := range b.all() {
		if err := k.Check(job, expiry, now); err != nil {
			return err
		}
	}
	return nil
}

// holding returns the callStates that has a job, or nil, and the overlord that sent it.
func (b *jobStates) holding(job call.JobID) (callStates, string) {
	for _, k := range b.all() {
		if owner, ok := k.Owner(job); ok {
			return k, owner
		}
	}
	return nil, ""
}

// finished returns the jobs whose results wait for an overlord.
func (b *jobStates) finished(overlord string, limit int) []call.JobID {
	var out []call.JobID
	for _, k := range b.all() {
		out = append(out, k.Finished(overlord, limit-len(out))...)
	}
	return out
}

// Birth returns when this memory of jobs began, by an overlord's clock. It is zero until setBirth.
func (b *jobStates) Birth() time.Time {
	if b.disk != nil {
		return b.disk.Birth()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.birth
}

// trouble returns the known reason why no order that changes something can run, or nil.
func (b *jobStates) trouble() error {
	if b.disk == nil {
		return nil
	}
	return b.disk.Trouble()
}

// setBirth stores the birth from the first overlord, and returns when it is durable.
func (b *jobStates) setBirth(at time.Time) error {
	if b.disk != nil {
		return b.disk.SetBirth(at)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.birth.IsZero() {
		b.birth = at
	}
	return nil
}

// memoryStates is callStates without a disk: it forgets everything when the process
// ends. Its zero value is ready.
type memoryStates struct {
	maxJobs int // zero means bookJobs

	mu      sync.Mutex
	clock   *wallclock.Watch // nil until the first forget
	jobs    map[call.JobID]memoryJob
	byEnd   map[int64][]call.JobID // jobs by the minute in which they are forgotten
	first   int64                  // no key of byEnd is smaller; meaningless while byEnd is empty
	floor   time.Time              // newest expiry among forgotten jobs: no order up to it is accepted
	results map[call.JobID]*fleetpb.Result
	order   []call.JobID // keys of results, the oldest first; includes released ones
	held    int          // bytes in results
}

type memoryJob struct {
	overlord string
	state    call.State
}

func (b *memoryStates) limit() int {
	if b.maxJobs > 0 {
		return b.maxJobs
	}
	return bookJobs
}

// Check implements claimer.
func (b *memoryStates) Check(job call.JobID, expiry, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forget(now)
	return b.check(job, expiry)
}

// Receive implements claimer.
func (b *memoryStates) Receive(job call.JobID, expiry time.Time, overlord, _ string, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forget(now)
	if err := b.check(job, expiry); err != nil {
		return err
	}
	if len(b.jobs) >= b.limit() {
		return call.Errorf(call.Busy, "this machine has reached its limit of %d recorded jobs, and accepts no more "+
			"until the oldest expires", len(b.jobs))
	}
	if b.jobs == nil {
		b.jobs = make(map[call.JobID]memoryJob)
	}
	b.jobs[job] = memoryJob{overlord: overlord, state: call.Received}
	b.forgetAt(job, minuteOf(expiry.Add(bookKeep))+1) // rounded up to the next minute
	return nil
}

func (b *memoryStates) forgetAt(job call.JobID, end int64) {
	if b.byEnd == nil {
		b.byEnd = make(map[int64][]call.JobID)
	}
	if len(b.byEnd) == 0 || end < b.first {
		b.first = end
	}
	b.byEnd[end] = append(b.byEnd[end], job)
}

func (b *memoryStates) check(job call.JobID, expiry time.Time) error {
	if j, ok := b.jobs[job]; ok {
		return call.Errorf(call.Repeated, "this machine has already received job %s (%s)",
			job, journal.StateText(j.state))
	}
	if !b.floor.IsZero() && !expiry.After(b.floor) {
		// Only a clock that was set back leads here: forgotten jobs, and all older ones, had expired by
		// more than the tolerance.
		return call.Errorf(call.Expired, "the order expired at %s, and this machine no longer has records of jobs "+
			"that old; check whether its clock was set back",
			expiry.UTC().Format(time.RFC3339))
	}
	return nil
}

// forget drops expired jobs. It does nothing while the clock is in doubt, because it raises the floor
// below which orders are refused. It visits each minute's jobs once, and postpones unfinished ones.
func (b *memoryStates) forget(now time.Time) {
	if b.clock == nil {
		b.clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{})
	}
	_, sure := b.clock.Look()
	until := minuteOf(now)
	if !sure || len(b.byEnd) == 0 || b.first > until {
		return
	}
	var later []call.JobID
	next := int64(0)
	for end, jobs := range b.byEnd {
		if end > until {
			if next == 0 || end < next {
				next = end
			}
			continue
		}
		for _, job := range jobs {
			if j, ok := b.jobs[job]; ok && j.state != call.Finished {
				later = append(later, job)
				continue
			}
			delete(b.jobs, job)
			b.release(job)
		}
		delete(b.byEnd, end)
		// All of these expired before the end of that minute less bookKeep.
		if floor := time.Unix(end*60, 0).Add(-bookKeep); floor.After(b.floor) {
			b.floor = floor
		}
	}
	b.first = next
	for _, job := range later {
		b.forgetAt(job, until+int64(bookKeep/time.Minute))
	}
}

// Withdraw implements claimer.
func (b *memoryStates) Withdraw(job call.JobID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.jobs[job].state == call.Received {
		delete(b.jobs, job)
	}
}

// Start implements runner.
func (b *memoryStates) Start(job call.JobID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	j := b.jobs[job]
	if j.state != call.Received {
		return call.Errorf(call.Internal, "job %s cannot start: %s", job, journal.StateText(j.state))
	}
	j.state = call.Started
	b.jobs[job] = j
	return nil
}

// Finish implements runner. It evicts the oldest results to make room.
func (b *memoryStates) Finish(job call.JobID, r *fleetpb.Result) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	j, ok := b.jobs[job]
	if !ok {
		return nil
	}
	if j.state == call.Finished {
		return call.Errorf(call.Internal, "job %s finished twice", job)
	}
	j.state = call.Finished
	b.jobs[job] = j
	size := sizeOf(r)
	for b.held+size > bookResults && len(b.order) > 0 {
		oldest := b.order[0]
		b.order = b.order[1:]
		b.release(oldest)
	}
	if b.results == nil {
		b.results = make(map[call.JobID]*fleetpb.Result)
	}
	b.results[job] = r
	b.held += size
	if b.order = append(b.order, job); len(b.order) > 16+2*len(b.results) { // mostly released
		b.order = slices.DeleteFunc(b.order, func(job call.JobID) bool { return b.results[job] == nil })
	}
	return nil
}

// sizeOf estimates the memory of a result in bytes.
func sizeOf(r *fleetpb.Result) int { return 100 + len(r.GetOutput()) + len(r.GetDetail()) }

// Release implements keeper.
func (b *memoryStates) Release(job call.JobID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.release(job)
}

func (b *memoryStates) release(job call.JobID) {
	if r, ok := b.results[job]; ok {
		b.held -= sizeOf(r)
		delete(b.results, job)
	}
	if len(b.results) == 0 {
		b.results, b.order = nil, nil // an idle agent holds no empty map
	}
}

// Owner implements keeper.
func (b *memoryStates) Owner(job call.JobID) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	j, ok := b.jobs[job]
	return j.overlord, ok
}

// Find implements keeper. A result that is no longer kept is reported as Unknown.
func (b *memoryStates) Find(job call.JobID) (call.State, *fleetpb.Result, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	j, r := b.jobs[job], b.results[job]
	if j.state == call.Finished && r == nil {
		r = Failure(call.Errorf(call.Unknown, "the job has finished, but this machine no longer has its result"))
	}
	return j.state, r, nil
}

// Finished implements keeper.
func (b *memoryStates) Finished(overlord string, limit int) []call.JobID {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []call.JobID
	for job := range b.results {
		if len(out) >= limit {
			break
		}
		if b.jobs[job].overlord == overlord {
			out = append(out, job)
		}
	}
	return out
}

func minuteOf(t time.Time) int64 { return t.Unix() / 60 }
