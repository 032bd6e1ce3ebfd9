package job

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/rollout"
)

// Limits on the output that is kept of a job.
const (
	MaxJobOutput = 256 << 20 // bytes per job, in memory and in the store; the rest is abridged
	maxAllOutput = 1 << 30   // bytes held by all open jobs of the process
	alwaysKept   = 16 << 10  // bytes per job, even on a disk that is nearly full
	maxHeld      = 1 << 20   // bytes of stored output that a job holds for its watchers
)

const (
	retryStore    = time.Second // between retries of a failed write
	logStoreEvery = time.Minute // between two log lines of one job about it
)

// Budget bounds the output held by all open jobs of a process. The zero value is ready.
type Budget struct {
	// Spare returns how many more bytes of output the store's disk can take. Nil means any number.
	Spare func() int64
	// Full reports whether that disk has no room at all. Nil means never.
	Full func() bool
	// MakeRoom asks the store to drop old outputs, so that its disk can take n more bytes. It may be nil.
	MakeRoom func(ctx context.Context, n int64)

	used   atomic.Int64
	unread atomic.Int64 // It counts the bytes of all unreadOutputs.
}

func (b *Budget) take(n int) bool {
	if b.used.Add(int64(n)) > maxAllOutput {
		b.used.Add(-int64(n))
		return false
	}
	return true
}

// Shared is what all runs of a process have in common. The zero value is ready.
type Shared struct {
	Budget Budget
	Stalls Stalls

	turns  turnQueue
	blames blameTable
}

// A wire puts calls on machines' sessions. Its methods return at once.
type wire interface {
	// Send writes one machine's CALL, given in two parts. again means that an earlier one did not arrive.
	// After an error the machine has not received the call, and the code gives the reason.
	Send(machine string, again bool, shared, part []byte) error
	// Cancel tells a machine to stop the call, if it has a session.
	Cancel(machine string)
	// Ask queries a machine for the state of the call; with cancel it withdraws the call first. If it
	// returns nil, Run.DeliverAnswer gets an answer with the same number, even if the session ends. Only a
	// machine's newest query needs an answer. Without a session the error has code NoSession.
	Ask(machine string, number uint64, cancel bool) error
	// Stored tells machines that they may discard their results.
	Stored(machines []string)
	// SkipSuperseded ends the planned calls of those of some machines on which they would undo a newer job.
	// Unlike the other methods, it waits for the store.
	SkipSuperseded(ctx context.Context, machines []string) error
	carrier
	prober
	partnerFinder
}

// A keeper makes results durable.
type keeper interface {
	// KeepResults stores groups and, if end is set, closes the job, in one durable transaction.
	KeepResults(ctx context.Context, job call.JobID, groups []Group, end *End) error
	// CloseJob durably closes a job whose results are all stored. It leaves a closed job unchanged.
	CloseJob(ctx context.Context, job call.JobID, end End) error
	// KeepStage durably stores a rollout's current stage, and when it or the pause after it began.
	KeepStage(ctx context.Context, job call.JobID, s rollout.State) error
	// KeepHealth durably stores what a rollout knows of the health of its machines.
	KeepHealth(ctx context.Context, job call.JobID, h Health) error
}

// End is how a job ended.
type End struct {
	Counts call.Counts
	Reason string // explanation for the operator; may be empty
}

// Run is one order being carried out.
type Run struct {
	Plan   *Plan
	Routes Routes
	log    *slog.Logger
	shared *Shared
	made   time.Time // made is when this process made the run.
	// expiry is the order's, on the monotonic clock, so that a clock jump ends no waiting order.
	expiry time.Time
	// earlier is set before Do. Only its field resumed changes later, under mu and between stages.
	earlier earlierProcess
	// restored is set before Do. It is nil unless a restore has interrupted the job.
	restored *restoredJob

	// state holds each call's call.State, by position in Plan.Machines. It is atomic so that the sender
	// does not contend for mu with the goroutines that deliver results.
	state   []atomic.Uint32
	inbox   inbox
	endings *marks   // endings has the machines and sub-overlords that are stopping a call that timed out.
	waited  *marks   // waited has the machines whose calls have waited for their turn.
	overdue sync.Map // overdue has the results of SetOverdue, by machine.
	offline sync.Map // offline has the times of noteOffline, by position.

	uncleaned *marks // uncleaned has the machines on which a rollout has left a cleanup missing.

	unstored  chan struct{} // It holds a token while results wait to be stored.
	urgent    chan struct{} // urgent holds a token once the last result of a stage, or of the job, is known.
	complete  chan struct{} // It is closed when every result is known.
	cancelled chan struct{} // It is closed, under mu, when the order is withdrawn.
	done      chan struct{} // It is closed when Do has ended.

	mu            sync.Mutex
	rolling       *rolling // It is nil if there are no stages.
	fold          *folder
	counts        call.Counts // They include the results that are not stored yet.
	output        outputAccount
	stored        storedResults
	unread        unreadOutputs
	failureLogged time.Time // A failed write was last logged then.
}

// NewRun prepares a run.
func NewRun(p *Plan, shared *Shared, log *slog.Logger) *Run {
	targeted := call.Counts{Targeted: len(p.Machines()) + len(p.Unknown)}
	now := time.Now()
	r := &Run{
		Plan: p, log: log, shared: shared, made: now, expiry: now.Add(p.Order.Expiry.Sub(now)),
		state:     make([]atomic.Uint32, len(p.Machines())),
		inbox:     inbox{ready: make(chan struct{}, 1)},
		endings:   newMarks(),
		waited:    newMarks(),
		uncleaned: newMarks(),
		unstored:  make(chan struct{}, 1),
		urgent:    make(chan struct{}, 1),
		complete:  make(chan struct{}),
		cancelled: make(chan struct{}),
		done:      make(chan struct{}),
		fold:      newFolder(p),
		counts:    targeted,
		output:    outputAccount{budget: &shared.Budget},
		stored:    storedResults{counts: targeted, changed: make(chan struct{})},
	}
	for i := range r.state {
		r.state[i].Store(uint32(call.Planned))
	}
	r.Routes.init(r)
	if p.Rollout != nil {
		r.rolling = newRolling(p)
		r.countLostLocked(p.Rollout.Health.Lost)
	}
	return r
}

// Deliver takes a machine's result and reports whether it counted: only the first one does. It never
// blocks. A machine knows only the remainder of the timeout, so Deliver adds the full timeout to the
// detail of a Timeout result.
//
// Repeated is not a result, and neither are Busy and Unavailable if the order waits for machines. The
// machine is queried for the state of its call instead.
func (r *Run) Deliver(res call.Result) bool {
	i, ok := r.Plan.index(res.Machine)
	if !ok {
		return false
	}
	switch res.Code {
	case call.Repeated:
		r.inbox.postUpdate(i, func(u *callUpdate) { u.query = true })
		return false
	case call.Busy, call.Unavailable:
		if r.Plan.Wait {
			r.inbox.postUpdate(i, func(u *callUpdate) { u.refused = res.Code.String() + ": " + res.Detail })
			return false
		}
	}
	return r.deliver(i, res)
}

func (r *Run) deliver(i int, res call.Result) bool {
	if res.Code == call.Timeout && res.Detail == "" && r.Plan.Timeout > 0 {
		res.Detail = "not done within " + r.Plan.Nominal.String()
	}
	return r.finish(i, res)
}

func (r *Run) finish(i int, res call.Result) bool {
	if !r.advance(i, call.Finished) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if neverBegan(res) && r.Routes.mayHaveBegunLocked(i) {
		res = asMaybeBegun(res)
	}
	r.addLocked(i, res)
	return true
}

// advance moves a call's state forward. It returns false if the call had already reached that state.
func (r *Run) advance(i int, to call.State) bool {
	for {
		old := r.state[i].Load()
		if old >= uint32(to) {
			return false
		}
		if r.state[i].CompareAndSwap(old, uint32(to)) {
			return true
		}
	}
}

// resetToPlanned resets a call that did not arrive to call.Planned. It returns false if the call has a result.
func (r *Run) resetToPlanned(i int) bool {
	for {
		old := r.state[i].Load()
		if old >= uint32(call.Finished) {
			return false
		}
		if r.state[i].CompareAndSwap(old, uint32(call.Planned)) {
			return true
		}
	}
}

func (r *Run) name(i int) string { return r.Plan.Machines()[i] }

// callState returns the state of a call.
func (r *Run) callState(i int) call.State { return call.State(r.state[i].Load()) }

func (r *Run) addLocked(place int, res call.Result) {
	r.fold.took[place] = res.Took
	r.addAllLocked([]int32{int32(place)}, res)
}

// addAllLocked records one result for the machines at several places. The caller has set their times.
func (r *Run) addAllLocked(at []int32, res call.Result) {
	at = r.addDoubtsLocked(at, res)
	isSurveying := r.restored != nil && r.restored.isSurveying
	switch {
	case len(at) == 0:
	case !r.Plan.holdsSuccesses(), isSurveying:
		r.addFinalLocked(at, res)
	case res.Code == call.OK:
		r.holdSuccessLocked(at, res)
	default:
		r.addFinalLocked(at, r.recallSuccessLocked(at[0], res))
	}
}

// addFinalLocked is addAllLocked for a result that is ready to be stored.
func (r *Run) addFinalLocked(at []int32, res call.Result) {
	if res.Detail != "" && r.Plan.MaskError != nil && res.Code != call.NoSession && res.Code != call.Cancelled {
		res.Detail = r.Plan.MaskError(res.Detail)
	}
	r.fold.add(at, res, &r.output)
	r.counts.Add(res.Status(), len(at))
	r.countFailuresLocked(at, res, res.Status())
	r.countKnownLocked(at)
	if r.counts.Done() == r.counts.Targeted {
		close(r.complete)
		await.Notify(r.urgent)
	}
	await.Notify(r.unstored)
}

// Concerns reports whether a machine is one of the job's.
func (r *Run) Concerns(machine string) bool {
	_, ok := r.Plan.index(machine)
	return ok
}

// Progress records that a machine's call has reached state s.
func (r *Run) Progress(machine string, s call.State) {
	if i, ok := r.Plan.index(machine); ok && s < call.Finished {
		r.advance(i, s)
	}
}

// Awaits reports whether a machine's call was sent and its result is not known.
func (r *Run) Awaits(machine string) bool {
	i, ok := r.Plan.index(machine)
	if !ok {
		return false
	}
	at := r.callState(i)
	return at > call.Planned && at < call.Finished
}

// Cancel withdraws the order. It returns the machines that are told to stop and those whose calls will
// never be sent, both sorted. Do continues until the running calls confirm.
func (r *Run) Cancel() (running, skipped []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// A machine may obey the cancellation, and answer, before the loop below reaches it.
	wasRunning := make([]bool, len(r.state))
	for i := range wasRunning {
		at := r.callState(i)
		wasRunning[i] = at > call.Planned && at < call.Finished
	}

	r.markCancelledLocked() // This comes before any result, because the driver checks it before it resends a call.
	for i, name := range r.Plan.Machines() {
		switch {
		case r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)): // the sender will skip it
			res := neverSent()
			if r.Routes.mayHaveBegunLocked(i) {
				res = asMaybeBegun(res)
			}
			r.addLocked(i, res)
			skipped = append(skipped, name)
		case wasRunning[i] || r.callState(i) < call.Finished:
			running = append(running, name)
		}
	}
	return running, skipped
}

func (r *Run) markCancelledLocked() {
	if !r.Cancelled() {
		r.suspectLaterStagesLocked()
		close(r.cancelled)
	}
}

// Snapshot is what a watcher sees of a run.
type Snapshot struct {
	Groups  []Group     // stored groups, from the requested number or Base, whichever is higher
	Base    int         // groups below this number are only in the store
	Counts  call.Counts // of all stored groups
	Problem string      // why results are not durable; empty when they are
	Closed  bool
	Reason  string            // with Closed: explanation for the operator; may be empty
	Stopped bool              // the overlord is stopping; the job continues at its next start
	Rolling *rollout.Progress // nil: there are no stages
	Changed <-chan struct{}   // closed when there is more to see
}

// Watch returns the run's state with the groups from number from on. Each watcher reads at its own pace.
func (r *Run) Watch(from int) Snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()
	snap := r.stored.snapshot(from)
	snap.Rolling = r.rollingLocked(time.Now())
	return snap
}

// Cancelled reports whether the order was withdrawn.
func (r *Run) Cancelled() bool { return await.Closed(r.cancelled) }

// Closed returns a channel that is closed when Do ends. The job is closed or continues at the next start.
func (r *Run) Closed() <-chan struct{} { return r.done }

// Waiting returns up to limit machines that have no result yet.
func (r *Run) Waiting(limit int) []string {
	var out []string
	for i, name := range r.Plan.Machines() {
		if r.callState(i) < call.Finished && len(out) < limit {
			out = append(out, name)
		}
	}
	return out
}
