package console

import (
	"cmp"
	"context"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
)

const jobsPerPage = 50

type jobsPage struct {
	searchNotes
	Query  query
	Jobs   []client.JobInfo
	Runs   foldedRuns
	Graphs foldedRuns
	Older  string
}

func (c *Console) showJobs(ctx context.Context, r *request) (view, error) {
	d := &jobsPage{Query: r.query}
	err := d.takeProblem(c.searchJobs(ctx, d, r.live))
	if err == nil {
		d.Sites, err = c.listSites(ctx, r)
	}
	return view{template: "jobs", title: "Jobs", section: "jobs", data: d, every: pulseEvery}, err
}

// searchJobs fills a page. Like a machine's timeline, it reads a limited number of pages to look behind the runs.
func (c *Console) searchJobs(ctx context.Context, d *jobsPage, isLive bool) error {
	readings, err := listReadings(d.Query)
	if err != nil {
		return err
	}
	f := client.JobFilter{Limit: 2 * jobsPerPage, Open: d.Query.Has("running") || d.Query.Has("open")}
	f.Before, _ = call.ParseJobID(d.Query.Get("page")) // Anything else is the first page.
	named, idErr := c.findJobOfText(ctx, d.Query)
	if named != nil && f.Before.IsZero() {
		d.Jobs, d.Commands = []client.JobInfo{*named}, []string{c.commandLine("job", "results", named.ID.String())}
	}

	pages := 1
	if isLive {
		pages = maxJobPages
	}
	hasMore := true
	for ; pages > 0 && hasMore && len(d.Jobs) < jobsPerPage; pages-- {
		page, err := c.readJobPage(ctx, d, f, readings)
		if err != nil {
			return err
		}
		taken := d.takeJobs(page)
		if hasMore = taken < len(page) || len(page) == f.Limit; hasMore {
			f.Before = page[taken-1].ID
		}
	}
	if hasMore {
		d.Older = d.Query.With("page", f.Before)
	}
	if len(d.Jobs)+d.Runs.Count+d.Graphs.Count == 0 {
		return idErr // It may say that the text fits several ids.
	}
	c.addStages(ctx, d.Jobs)
	return nil
}

// readJobPage is Conn.Jobs for the jobs that any of the readings finds.
func (c *Console) readJobPage(
	ctx context.Context, d *jobsPage, f client.JobFilter, readings []searchReading,
) (page []client.JobInfo, _ error) {
	for i, r := range readings {
		f.Search = r.search
		found, err := c.conn.Jobs(ctx, f)
		if err != nil {
			return nil, err
		}
		page = append(page, found...)

		words := append([]string{"job", "list"}, r.flags...)
		if f.Open {
			words = append(words, "--running")
		} else if !d.Query.Has("runs") {
			words = append(words, "--hide-ok-runs")
		}
		d.addCommand(c.commandLine(words...), len(found) > 0, i == len(readings)-1)
	}
	if len(readings) > 1 {
		slices.SortStableFunc(page, func(a, b client.JobInfo) int { return cmp.Compare(b.Record, a.Record) })
		page = slices.CompactFunc(page, func(a, b client.JobInfo) bool { return a.ID == b.ID })
	}
	return page[:min(len(page), f.Limit)], nil
}

// takeJobs lists or folds jobs until the page is full, and returns their number.
func (d *jobsPage) takeJobs(jobs []client.JobInfo) int {
	showsGraphs := d.Query.Has("graphs") || d.Query.Get("method") != "" || d.Query.Get("q") == watchMethod
	for i, job := range jobs {
		isListed := slices.ContainsFunc(d.Jobs, func(j client.JobInfo) bool { return j.ID == job.ID })
		switch {
		case len(d.Jobs) == jobsPerPage:
			return i
		case isListed:
		case job.Method == watchMethod && !showsGraphs:
			d.Graphs.add(job)
		case document.IsOKRun(job) && !d.Query.Has("runs"):
			d.Runs.add(job)
		default:
			d.Jobs = append(d.Jobs, job)
		}
	}
	return len(jobs)
}

// addStages gives the open jobs of a list their stages, which say whether they are paused.
func (c *Console) addStages(ctx context.Context, jobs []client.JobInfo) {
	for i, job := range jobs {
		if job.Open() && !job.Wait { // An order that waits for offline machines has no stages.
			whole, _ := c.conn.Job(ctx, job.ID) // Without an answer the job is shown as running.
			jobs[i].Rollout = whole.Rollout
		}
	}
}
