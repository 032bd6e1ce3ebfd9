package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
)

const (
	maxOfLook   = 5  // A timeline shows so many changes of one look.
	maxJobPages = 10 // A timeline reads at most so many pages of jobs, to look behind the runs that it folds.
)

// moment is an entry of a machine's timeline. Exactly one of Job, Runs, Event and Changes is set.
type moment struct {
	Time    time.Time
	Job     *client.JobInfo
	Runs    *foldedRuns
	Event   *document.Event
	Changes []document.Change // They are from one look at one section.
	More    int               // That look has found so many more.
}

// foldedRuns stands for all successful scheduled runs of a timeline.
type foldedRuns struct {
	Machine string
	Count   int
	Newest  client.JobInfo
	Since   time.Time // Since is the time of the oldest run.
	IsCut   bool      // IsCut reports whether the timeline stopped reading before it had found enough other jobs.
}

// readTimeline returns the recent jobs, events and changes of a machine, the newest first. After an error it still
// returns those that it has.
func (c *Console) readTimeline(
	ctx context.Context, name string, below, isLive bool,
) (line []moment, gaps []string, _ error) {
	events, lack := listEvents(ctx, c.conn, &apipb.EventsRequest{Target: name, Limit: maxRecents})
	for _, e := range events {
		line = append(line, moment{Time: *cmp.Or(momentOf(e.Time), new(time.Time)), Event: &e})
	}
	pages := 1 // The page must load quickly, so only its updates look further back.
	if isLive {
		pages = maxJobPages
	}
	jobs, err := c.readJobs(ctx, name, pages)
	line, lack = append(line, jobs...), cmp.Or(lack, err)
	ask := &apipb.InventoryRequest{Machines: &apipb.ResolveRequest{Target: name, Delegate: below}}
	resp, err := c.conn.Inventory.Changes(ctx, ask)
	lack = cmp.Or(lack, err)
	if err == nil {
		doc := document.ChangesOf(resp)
		line, gaps = append(line, groupByLook(doc.Changes)...), doc.Describe()
	}
	slices.SortStableFunc(line, func(a, b moment) int { return b.Time.Compare(a.Time) })
	return line, gaps, lack
}

// readJobs returns the recent jobs of a machine. Its successful scheduled runs are folded into one entry.
func (c *Console) readJobs(ctx context.Context, name string, pages int) (line []moment, err error) {
	runs := foldedRuns{Machine: name}
	filter := client.JobFilter{Limit: 100, Search: &apipb.Search{Machine: name}}
	for range pages {
		var page []client.JobInfo
		page, err = c.conn.Jobs(ctx, filter)
		for _, job := range page {
			filter.Before = job.ID
			switch {
			case len(line) == maxRecents, job.Method == watchMethod:
			case document.IsOKRun(job):
				runs.add(job)
			default:
				line = append(line, moment{Time: job.Created, Job: &job})
			}
		}
		runs.IsCut = len(page) == filter.Limit && len(line) < maxRecents
		if !runs.IsCut {
			break
		}
	}
	if runs.Count > 0 {
		line = append(line, moment{Time: runs.Newest.Created, Runs: &runs})
	}
	return line, err
}

// add folds a run that is older than the others.
func (r *foldedRuns) add(run client.JobInfo) {
	if r.Count == 0 {
		r.Newest = run
	}
	r.Count++
	r.Since = run.Created
}

// groupByLook returns the newest looks among changes, which are sorted by time.
func groupByLook(changes []document.Change) (looks []moment) {
	for i, change := range changes {
		if i == 0 || change.Section != changes[i-1].Section || !change.Time.Equal(*changes[i-1].Time) {
			looks = append(looks, moment{Time: *change.Time})
		}
		if look := &looks[len(looks)-1]; len(look.Changes) < maxOfLook {
			look.Changes = append(look.Changes, change)
		} else {
			look.More++
		}
	}
	return looks[max(0, len(looks)-maxRecents):]
}
