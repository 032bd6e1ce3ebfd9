package timetable

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

const (
	maxWaitingRuns = 5000
	maxWaitingSize = 8 << 20         // Beyond so many bytes, further runs lose their outputs.
	reportEvery    = 4 * time.Second // An overlord takes one request of a machine in 3 s.
)

// runQueue keeps the results of schedules until an overlord has stored them.
type runQueue struct {
	agent  *agent.Agent
	dir    *pki.Dir
	report *agent.Report
	stale  atomic.Int64 // It grows when overlords should send a new offer.

	mu      sync.Mutex
	waiting []*waitingRun // The oldest is first.
	begun   []*waitingRun // begun are the runs without a result whose start no overlord has stored.
}

type waitingRun struct {
	schedules.Run
	Via string `json:"via"`
	job string
}

func openRunQueue(a *agent.Agent) *runQueue {
	q := &runQueue{agent: a, dir: a.Dir()}
	q.report = agent.NewQueueReport(session.MethodRuns, "results of schedules", q.beginSession)

	jobs, err := q.dir.List(dirRuns.Name)
	if err != nil { // The overlord notices what is missing.
		dirRuns.Warn(a.Log(), err)
	}
	for _, job := range jobs {
		if r := dirRuns.In(job).Restore(q.dir, a.Log()); r != nil {
			r.job = job
			q.waiting = append(q.waiting, r)
		}
	}
	return q
}

func (q *runQueue) has(job call.JobID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.waiting, func(r *waitingRun) bool { return r.job == job.String() })
}

// addStart costs a quick run no call: its result replaces the start while the report gathers news.
func (q *runQueue) addStart(via string, job call.JobID, run schedules.Run) {
	defer q.agent.Send(q.report)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.begun = append(q.begun, &waitingRun{Via: via, job: job.String(), Run: run})
}

// add keeps the result of a slot whose run has no known start.
func (q *runQueue) add(via string, job call.JobID, schedule string, slot time.Time, result *fleetpb.Result) {
	q.addResult(via, job, schedules.Run{Schedule: schedule, Slot: slot}, result)
}

func (q *runQueue) addResult(via string, job call.JobID, run schedules.Run, result *fleetpb.Result) {
	r := &waitingRun{Via: via, job: job.String(), Run: schedules.Run{
		Schedule: run.Schedule, Slot: run.Slot, Began: run.Began, Machine: q.agent.Name(),
		Code: call.Code(result.Code), Detail: result.Detail,
		Output: result.Output, TookUs: result.TookUs, Changed: steps.ParseResult(result.Output).Changed,
	}}
	defer q.agent.Send(q.report)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.begun = slices.DeleteFunc(q.begun, func(start *waitingRun) bool { return start.job == r.job })
	if len(q.waiting) >= maxWaitingRuns {
		q.removeLocked(q.waiting[0])
	}
	size := 0
	for _, other := range q.waiting {
		size += len(other.Output)
	}
	if size > maxWaitingSize || len(r.Output) > schedules.MaxOutput {
		r.DropOutput()
	}
	q.waiting = append(q.waiting, r)
	if err := dirRuns.In(r.job).Write(q.dir, r); err != nil {
		q.agent.Log().Error("cannot save the result of a scheduled run to disk; keeping it in memory", "job",
			job, "error", err)
	}
}

func (q *runQueue) removeLocked(runs ...*waitingRun) {
	for _, r := range runs {
		_ = q.dir.Root().Remove(dirRuns.In(r.job).Name) // An overlord ignores a result that comes twice.
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(r *waitingRun) bool { return slices.Contains(runs, r) })
}

func (q *runQueue) askForOffer() {
	q.stale.Add(1)
	q.agent.Send(q.report)
}

func (q *runQueue) readPage(via string) (page, begun []*waitingRun) {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := 0
	for _, r := range q.waiting {
		if size < schedules.MaxPage && q.agent.IsSameOverlord(via, r.Via) {
			page, size = append(page, r), size+r.Size()
		}
	}
	for _, r := range q.begun {
		if q.agent.IsSameOverlord(via, r.Via) {
			begun = append(begun, r)
		}
	}
	return page, begun
}

// beginSession returns the step that reports the results to an overlord.
func (q *runQueue) beginSession(l *agent.Link) agent.Step {
	told, last := q.stale.Load(), time.Time{} // A new session gets an offer anyway.
	return func(ctx context.Context) (time.Duration, error) {
		page, begun := q.readPage(l.Peer())
		stale := q.stale.Load()
		report := schedules.Report{Stale: stale != told}
		if len(page)+len(begun) == 0 && !report.Stale {
			return agent.WaitForNews, nil
		} else if rest := reportEvery - time.Since(last); rest > 0 {
			return rest, nil
		}
		for _, r := range page {
			report.Runs = append(report.Runs, r.Run)
		}
		for _, r := range begun {
			report.Begun = append(report.Begun, r.Run)
		}
		err := l.Ask(ctx, session.MethodRuns, report, nil)
		last = time.Now()
		if err != nil {
			return 0, err
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.removeLocked(page...)
		q.begun = slices.DeleteFunc(q.begun, func(r *waitingRun) bool { return slices.Contains(begun, r) })
		told = stale
		return 0, nil
	}
}
