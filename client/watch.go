package client

import (
	"cmp"
	"context"
	"math"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/work/printed"
)

// JobFilter selects the jobs to list. The zero value selects all.
type JobFilter struct {
	Before   call.JobID    // the last job of the previous page; zero: start at the newest
	Limit    int           // page size; zero: all
	Open     bool          // only open jobs
	Operator string        // only this operator's jobs; empty: all
	Search   *apipb.Search // by machine, method, text or time; nil: all
}

// maxJobPage is the most jobs that an overlord sends in one response.
const maxJobPage = 1000

// Jobs lists jobs, the newest first. Fewer than f.Limit jobs mean that the list is complete. After a full page, set
// f.Before to get the next.
func (c *Conn) Jobs(ctx context.Context, f JobFilter) ([]JobInfo, error) {
	return c.JobsFunc(ctx, f, func(JobInfo) bool { return true })
}

// JobsFunc is like Jobs, but returns and counts only the jobs for which keep returns true.
func (c *Conn) JobsFunc(ctx context.Context, f JobFilter, keep func(JobInfo) bool) ([]JobInfo, error) {
	if f.Limit < 0 {
		return nil, call.Errorf(call.Invalid, "the limit on the number of jobs cannot be negative: %d", f.Limit)
	}
	req := &apipb.JobsRequest{Open: f.Open, Operator: f.Operator, Search: f.Search}
	if !f.Before.IsZero() {
		req.Before = f.Before.String()
	}

	var out []JobInfo
	want := cmp.Or(f.Limit, math.MaxInt)
	for size := min(want, maxJobPage); ; size = maxJobPage {
		req.Limit = uint64(size)
		page, err := c.jobs(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, job := range page {
			if len(out) < want && keep(job) {
				out = append(out, job)
			}
			req.Before = job.ID.String()
		}
		if len(page) < size || len(out) == want {
			return out, nil
		}
	}
}

func (c *Conn) jobs(ctx context.Context, req *apipb.JobsRequest) ([]JobInfo, error) {
	resp, err := c.Fleet.Jobs(ctx, req)
	if err != nil {
		return nil, err
	}
	out := make([]JobInfo, 0, len(resp.GetJobs()))
	for _, j := range resp.GetJobs() {
		info, err := jobInfoOf(j)
		if err != nil {
			return nil, err
		}
		out = append(out, info)
	}
	return out, nil
}

// Job returns the summary of one job. If the id is unknown, the error has the code NotFound.
func (c *Conn) Job(ctx context.Context, id call.JobID) (JobInfo, error) {
	return c.readJob(ctx, id, false)
}

// FindJobOrRun is FindJob, but a whole id also finds a scheduled run that still waits for machines. Such a run is open
// and has no audit record. Only Watch with WatchOptions.Now accepts it.
func (c *Conn) FindJobOrRun(ctx context.Context, word string) (JobInfo, error) {
	if id, err := call.ParseJobID(word); err == nil {
		return c.readJob(ctx, id, true)
	}
	return c.FindJob(ctx, word)
}

func (c *Conn) readJob(ctx context.Context, id call.JobID, acceptsOpenRun bool) (JobInfo, error) {
	jobs, err := c.jobs(ctx, &apipb.JobsRequest{Job: id.String(), Open: acceptsOpenRun})
	if err == nil && (len(jobs) != 1 || jobs[0].ID != id) {
		err = call.Errorf(call.NotFound, "job %s not found; list the jobs with: dominion job list", id)
	}
	if err != nil {
		return JobInfo{}, c.explainMissingJob(ctx, id, err)
	}
	return jobs[0], nil
}

// timeOf converts Unix milliseconds; 0 becomes the zero time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// WatchOptions configure Watch. The zero value watches a job to its end.
type WatchOptions struct {
	// Now delivers only the events so far. The last is *Closed, or *Progress if the job is open.
	Now bool
	// Reconnect is as in Options.
	Reconnect time.Duration
	// Recent adds the recent output of commands that still run, and follows it; see the events Recent and NoRecent.
	Recent bool
}

// Watch follows an existing job from its first result on, without live output. If there is no such job,
// the error has the code NotFound. Neither the end of ctx nor Job.Close stops the job itself.
func (c *Conn) Watch(ctx context.Context, id call.JobID, opt WatchOptions) (*Job, error) {
	info, err := c.readJob(ctx, id, opt.Now)
	if err != nil {
		return nil, err
	}
	names, err := expand(info.Names)
	if err != nil {
		return nil, err
	}
	unknown, err := expand(info.Unknown)
	if err != nil {
		return nil, err
	}
	j := newJob(c, names, unknown)
	j.ID, j.now = id, opt.Now
	j.isCommand = printed.IsCommand(info.Method)
	j.accepted.Store(true)
	j.line = c.newLine(ctx, id, opt.Reconnect, opt.Now)
	j.line.recent = opt.Recent
	if err := j.start(j.line.watch); err != nil {
		return nil, &JobError{ID: id, What: "watch", Err: err}
	}
	return j, nil
}

// CancelJob withdraws a job's calls that have not started and asks the running ones to stop. It may return
// before they do.
func (c *Conn) CancelJob(ctx context.Context, id call.JobID) (Cancelled, error) {
	resp, err := c.Fleet.Cancel(ctx, &apipb.CancelRequest{Job: id.String()})
	if err != nil {
		return Cancelled{}, &JobError{ID: id, What: "cancel", Err: err}
	}
	var out Cancelled
	if out.Running, err = expand(resp.GetRunning()); err != nil {
		return Cancelled{}, err
	}
	if out.Skipped, err = expand(resp.GetSkipped()); err != nil {
		return Cancelled{}, err
	}
	return out, nil
}
