package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/wire/answer"
	"dominion/rollout"
	"dominion/target"
)

// Event is something that happens in a job: Output, Group, Progress, Closed,
// Reconnecting and Resumed, or Recent and NoRecent.
type Event interface{ event() }

// Output is live output of one machine, as it was produced. It requires Options.Stream.
type Output struct {
	Machine string
	Stream  string // "stdout" or "stderr"
	Data    []byte // at most 32 KiB; valid until the next event
	Dropped uint64 // bytes dropped before Data
}

// Group is a set of machines whose results are equal.
type Group struct {
	Names  []string // sorted
	Status call.Status
	Code   call.Code
	Cause  call.Cause
	Detail string          // readable text; when Code is OK, a warning or empty
	Output []byte          // JSON; nil when there is none
	Cut    uint64          // bytes of output that were not kept; Output then has at most its small fields
	Took   []time.Duration // of each machine, in the order of Names; empty when not known

	// Withheld reports whether Output is left out, because only the job's signer and root may see it.
	Withheld bool
	// Omitted identifies what Output lacks, so groups in which it differs are not equal. SplitUnproven sets it.
	Omitted string
}

// Progress reports how far a job has come.
type Progress struct {
	Counts  call.Counts
	Waiting string            // folded; at most 64 of the machines still awaited
	Problem string            // why the results are not durable; empty when they are
	Rolling *rollout.Progress // nil: the job has no stages
	Notes   *apipb.JobNotes   // what calls wait for on their machines; may be nil
}

// Closed is the last event of a job.
type Closed struct {
	Counts call.Counts
	Reason string // usually empty; why the job ended early, or which sub-overlord answered for machines it was not sent
}

// Reconnecting reports that the connection to the overlord broke. The job continues there, and the events
// resume once the overlord is reachable.
type Reconnecting struct {
	Err error // how it broke
	// OutputLost reports that the requested live output ends here, because nothing stores it in
	// transit. It is set only once.
	OutputLost bool
}

// Resumed reports that the overlord is reachable again and has the job.
type Resumed struct{}

func (*Output) event()       {}
func (*Group) event()        {}
func (*Progress) event()     {}
func (*Closed) event()       {}
func (*Reconnecting) event() {}
func (*Resumed) event()      {}

// Job is an order being carried out. One goroutine reads its events, results or groups, and only once.
// Cancel may be called concurrently.
type Job struct {
	// ID identifies the order. It is zero if nothing was ordered, because the target has no known machine.
	ID call.JobID
	// Names are the machines of the order, sorted. The caller must not change them.
	Names []string
	// Unknown are the target's literal names that the overlord does not know, sorted. For a delegated
	// order, they are the names missing from the map, plus Conflicts.
	Unknown []string
	// UsesGroups reports that the target had a group or a condition, so the client could not check Names.
	UsesGroups bool
	// Conflicts and Silent are as in Resolved; empty when the job is only watched.
	Conflicts, Silent []string
	// Maintenance has the machines that were left out of the order. It is empty when the job is only watched.
	Maintenance []Maintenance
	// Offline is as in Resolved. It is empty when the job is only watched.
	Offline []string
	// Timeout is how long each call may run. It is zero if there is no limit, or the job is only watched.
	Timeout time.Duration

	conn    *Conn
	line    reconnector // unused if nothing was sent
	stream  eventStream // nil while disconnected
	live    bool        // live output is wanted, and was not lost
	now     bool        // WatchOptions.Now
	counts  call.Counts
	awaited map[string]struct{}
	first   []Event // already counted; delivered before the stream's events

	isCommand bool
	outputs   fetchedOutputs

	stopHeartbeat func() // nil: none is being sent
	hasStages     bool
	onScreen      bool          // Options.OnScreen
	turns         atomic.Uint64 // This is odd while the reader has an event.

	accepted  atomic.Bool // the overlord has the job
	withdrawn atomic.Bool // Cancel was called
}

// Ordering is JobError.What if the overlord refuses the order, or the caller leaves before it is accepted.
const Ordering = "order"

// JobError is an error about one job, which the overlord may know.
type JobError struct {
	ID   call.JobID
	What string // the failed step: Ordering, "cancel", or "lost sight of it after 1 of 2 machines, it may go on"; may be empty
	Lost bool   // the job may still run, see Conn.Watch; if false and What is Ordering, the overlord does not have it
	Err  error
}

// Error returns "job ID: what: …".
func (e *JobError) Error() string {
	if e.What == "" {
		return fmt.Sprintf("job %s: %v", e.ID, e.Err)
	}
	return fmt.Sprintf("job %s: %s: %v", e.ID, e.What, e.Err)
}

// Unwrap returns the cause.
func (e *JobError) Unwrap() error { return e.Err }

// Targeted returns the number of machines that the job accounts for.
func (j *Job) Targeted() int { return len(j.Names) + len(j.Unknown) }

// Awaited returns the machines without a result yet, sorted. Only the job's reader may call it.
func (j *Job) Awaited() []string {
	names := slices.AppendSeq(make([]string, 0, len(j.awaited)), maps.Keys(j.awaited))
	slices.Sort(names)
	return names
}

// Counts returns the current terms of answered + failed + unreachable + skipped = targeted. Only the job's
// reader may call it.
func (j *Job) Counts() call.Counts { return j.counts }

// Accepted reports whether the overlord has accepted the job. That is true when Call returns, unless the
// connection broke; then it becomes true while the events are read.
func (j *Job) Accepted() bool { return j.accepted.Load() }

// Close stops reading the job without waiting for its end. The job continues at the overlord; Cancel stops
// it.
func (j *Job) Close() error {
	j.endHeartbeat()
	j.outputs.close()
	s := j.stream
	if j.stream = nil; s == nil {
		return nil
	}
	if err := s.Close(); err != nil {
		return &JobError{ID: j.ID, What: "leave it", Err: err}
	}
	return nil
}

// Events yields the job's events. The last one is a *Closed, unless an error ends the sequence.
//
// If the connection breaks, it yields a *Reconnecting. Once the overlord is reachable, it yields a
// *Resumed and continues where it stopped. After Options.Reconnect without progress it gives up with an
// error that names the job, which keeps running. The end of the caller's context stops the retries at
// once.
func (j *Job) Events() iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if j.ID.IsZero() && len(j.first) == 0 {
			yield(&Closed{Counts: j.counts}, nil)
			return
		}
		for {
			var (
				e   Event
				err error
			)
			switch {
			case len(j.first) > 0:
				e, j.first = j.first[0], j.first[1:]
			case j.ID.IsZero():
				e = &Closed{Counts: j.counts}
			default:
				e, err = j.next()
			}
			if err != nil {
				yield(nil, err)
				return
			}
			e = j.splitOutput(e)
			j.turns.Add(1)
			last := e != nil && !yield(e, nil) || j.isLast(e)
			if j.turns.Add(1); last {
				return
			}
		}
	}
}

// splitOutput keeps the limit of Output.Data, which the overlord's events may exceed. The rest comes next.
func (j *Job) splitOutput(e Event) Event {
	const most = 32 << 10
	o, isOutput := e.(*Output)
	if !isOutput || len(o.Data) <= most {
		return e
	}
	rest := &Output{Machine: o.Machine, Stream: o.Stream, Data: o.Data[most:]}
	j.first = slices.Insert(j.first, 0, Event(rest))
	o.Data = o.Data[:most:most]
	return o
}

func (j *Job) isLast(e Event) bool {
	switch e.(type) {
	case *Closed:
		return true
	case *Progress:
		return j.now
	}
	return false
}

// broken explains why the events end before the job does. If a resent order was refused, the overlord
// never had the job.
func (j *Job) broken(err error) error {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		return &JobError{ID: j.ID, What: Ordering, Err: refused.err}
	}
	if err == nil {
		err = errors.New("the overlord stopped sending results before the job finished")
	}
	return &JobError{ID: j.ID, What: j.lostSight(), Lost: true, Err: err}
}

func (j *Job) lostSight() string {
	if j.line.order != nil && !j.accepted.Load() {
		return "the overlord may or may not have received the order"
	}
	return fmt.Sprintf("lost track of the job after %d of %d machines; it may still be running",
		j.counts.Done(), j.counts.Targeted)
}

// take checks and counts one event from the overlord.
func (j *Job) take(m *apipb.CallEvent) (Event, error) {
	fresh := !j.accepted.Swap(true)
	if fresh || m.GetAccepted() == nil {
		j.line.resetBackoff()
	}
	switch e := m.GetEvent().(type) {
	case *apipb.CallEvent_Output:
		o := e.Output
		if _, ours := slices.BinarySearch(j.Names, o.GetMachine()); !ours || o.GetStream() != "stdout" && o.GetStream() != "stderr" {
			return nil, call.Errorf(call.Internal, "the overlord sent output (stream %.80q, machine %.80q) that "+
				"does not belong to this job", o.GetStream(), o.GetMachine())
		}
		return &Output{Machine: o.GetMachine(), Stream: o.GetStream(), Data: o.GetData(), Dropped: o.GetDropped()}, nil
	case *apipb.CallEvent_Results:
		g, err := groupOf(e.Results)
		if err != nil {
			return nil, err
		}
		for _, n := range g.Names {
			if _, ok := j.awaited[n]; !ok {
				return nil, call.Errorf(call.Internal,
					"the overlord sent a result for %q, which is not part of this job or has already answered", n)
			}
			delete(j.awaited, n)
		}
		j.counts.Add(g.Status, len(g.Names))
		j.line.seen++
		return g, nil
	case *apipb.CallEvent_Progress:
		return &Progress{
			Counts: countsOf(e.Progress.GetCounts()), Waiting: e.Progress.GetWaiting(), Problem: e.Progress.GetProblem(),
			Rolling: rollingOf(e.Progress.GetRolling()), Notes: e.Progress.GetNotes(),
		}, nil
	case *apipb.CallEvent_Closed:
		j.endHeartbeat()
		return j.closed(e.Closed)
	case *apipb.CallEvent_Accepted:
		j.takeAccepted(e.Accepted)
		return nil, nil
	case *apipb.CallEvent_Recent:
		return j.takeRecent(e.Recent)
	default:
		return nil, nil // an event of a later version
	}
}

// closed compares the overlord's counts with ours.
func (j *Job) closed(c *apipb.Closed) (Event, error) {
	theirs := countsOf(c.GetCounts())
	if len(j.awaited) > 0 || theirs != j.counts {
		return nil, call.Errorf(call.Internal, "the overlord finished the job with the totals %+v, but the results "+
			"received add up to %+v; machines without a result: %q",
			theirs, j.counts, target.Fold(j.Awaited()))
	}
	return &Closed{Counts: theirs, Reason: c.GetReason()}, nil
}

// Results yields results as they arrive, one for each machine and each unknown name. An error ends the
// sequence. A command's output is whole. A success whose answer was not kept comes as a failure with the cause
// call.NotKept.
func (j *Job) Results() iter.Seq2[call.Result, error] {
	return func(yield func(call.Result, error) bool) {
		defer j.outputs.close()
		for e, err := range j.Events() {
			if err != nil {
				yield(call.Result{}, err)
				return
			}
			g, ok := e.(*Group)
			if !ok {
				continue
			}
			for r := range j.CompleteOutput(g).Results() {
				if !yield(r, nil) {
					return
				}
			}
		}
	}
}

// ByMachine waits for the job's end and returns the result of each machine and each unknown name. After an
// error it also returns the results so far.
func (j *Job) ByMachine() (map[string]call.Result, error) {
	out := make(map[string]call.Result, j.Targeted())
	for r, err := range j.Results() {
		if err != nil {
			return out, err
		}
		out[r.Machine] = r
	}
	return out, nil
}

// Results returns the results of the group's machines one by one.
func (g *Group) Results() iter.Seq[call.Result] {
	return func(yield func(call.Result) bool) {
		for i, n := range g.Names {
			r := call.Result{Machine: n, Code: g.Code, Cause: g.Cause, Detail: g.Detail, Output: g.Output, Cut: g.Cut}
			if i < len(g.Took) {
				r.Took = g.Took[i]
			}
			if !yield(r) {
				return
			}
		}
	}
}

// Groups waits for the job's end and returns the results merged by a Folder: machines with equal results
// form one group. After an error it also returns the groups so far. A missing answer is a failure, as in Results.
func (j *Job) Groups() ([]*Group, error) {
	defer j.outputs.close()
	var f Folder
	for e, err := range j.Events() {
		if err != nil {
			return f.Groups(), err
		}
		if g, ok := e.(*Group); ok {
			f.Add(j.CompleteOutput(g))
		}
	}
	return f.Groups(), nil
}

// Cancelled lists the machines that a cancellation affected.
type Cancelled struct {
	Running []string // their calls had started, and are asked to stop
	Skipped []string // their calls will never start
}

// Cancel withdraws the calls that have not started and asks the running ones to stop. Events continue
// until the job is closed. Like Events, Cancel retries while the overlord is unreachable.
func (j *Job) Cancel(ctx context.Context) (Cancelled, error) {
	if j.ID.IsZero() {
		return Cancelled{}, nil
	}
	j.withdrawn.Store(true)
	backoff, begun := j.conn.timeouts.newBackoff(), time.Now()
	for {
		c, err := j.conn.CancelJob(ctx, j.ID)
		switch {
		case call.CodeOf(err) == call.NotFound && !j.accepted.Load():
			return Cancelled{}, nil // open will not resend the order, or will cancel it on arrival
		case err == nil || !IsBroken(err) || j.line.limit < 0 || time.Since(begun) > j.line.limit:
			return c, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return Cancelled{}, &JobError{ID: j.ID, What: "cancel", Err: err}
		}
	}
}

// groupOf converts a group of results, which is untrusted input.
func groupOf(p *apipb.ResultGroup) (*Group, error) {
	names, err := expand(p.GetNames())
	if err != nil {
		return nil, err
	}
	g := &Group{
		Names: names, Status: statusOf(p.GetStatus(), p.GetCode()), Code: call.Code(p.GetCode()), Detail: p.GetDetail(),
		Output: p.GetOutput(), Cut: p.GetCut(), Withheld: p.GetWithheld(), Cause: answer.FindCause(p),
	}
	if took := p.GetTookUs(); len(took) == len(names) {
		g.Took = make([]time.Duration, len(took))
		for i, us := range took {
			g.Took[i] = time.Duration(us) * time.Microsecond
		}
	}
	return g, nil
}

// statusOf returns the status that the overlord sent, or derives one from code if it is unknown.
func statusOf(status, code uint32) call.Status {
	if s := call.Status(status); s >= call.Answered && s <= call.Skipped {
		return s
	}
	return call.StatusOf(call.Code(code))
}

func countsOf(c *apipb.Counts) call.Counts {
	return call.Counts{
		Targeted: int(c.GetTargeted()), Answered: int(c.GetAnswered()), Failed: int(c.GetFailed()),
		Unreachable: int(c.GetUnreachable()), Skipped: int(c.GetSkipped()),
	}
}

// expand expands a folded list from the overlord, and sorts it bytewise.
func expand(folded string) ([]string, error) {
	if folded == "" {
		return nil, nil
	}
	names, err := target.Expand(folded)
	if err != nil {
		return nil, call.Errorf(call.Internal, "the overlord sent an invalid list of machines: %v", err)
	}
	slices.Sort(names)
	return names, nil
}
