package order

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/wire/frommemory"
	"dominion/target"
)

// Cancellation is the effect of Cancel.
type Cancellation struct {
	client.Cancelled
	Job call.JobID
	// Unreached are the machines that could not be told, and may still run the job.
	Unreached []*apipb.Unreached
	// StaysOpen reports that the job cannot close until the overlord carries out jobs again.
	StaysOpen bool
	// Counts are those of the closed job. They are nil while it is open.
	Counts *call.Counts
}

// Document returns the JSON form.
func (c *Cancellation) Document() document.Cancellation {
	doc := document.Cancellation{
		Job: c.Job.String(), Skipped: append([]string{}, c.Skipped...), Running: append([]string{}, c.Running...),
		MayRun: document.UnreachedOf(c.Unreached),
	}
	if c.Counts != nil {
		doc.Closed, doc.Counts = true, new(document.CountsOf(*c.Counts))
	}
	return doc
}

// Cancel stops a job, and does not wait for its end. Of a closed job it stops the commands on the machines that the
// overlord gave up on; if there are none, the error has the code NotFound.
func Cancel(ctx context.Context, conn *client.Conn, info *client.JobInfo) (*Cancellation, error) {
	if !info.Open() && info.Counts.Unreachable == 0 {
		return nil, explainClosed(ctx, conn, info)
	}
	resp, err := conn.Fleet.Cancel(ctx, &apipb.CancelRequest{Job: info.ID.String()})
	if !info.Open() && call.CodeOf(err) == call.NotFound {
		return nil, explainClosed(ctx, conn, info)
	} else if err != nil {
		return nil, &client.JobError{ID: info.ID, What: "cancel", Err: err}
	}
	c := &Cancellation{Job: info.ID, Unreached: resp.GetUnreached()}
	if c.Running, err = target.Unfold(resp.GetRunning()); err != nil {
		return nil, err
	}
	if info.Open() {
		c.StaysOpen = resp.GetStaysOpen()
		c.Skipped, err = target.Unfold(resp.GetSkipped())
		return c, err
	}
	for _, u := range c.Unreached {
		isUnreached := func(name string) bool { return target.Contains(u.GetMachines(), name) }
		c.Running = slices.DeleteFunc(c.Running, isUnreached)
	}
	c.Counts = &info.Counts
	return c, nil
}

// explainClosed returns the error for cancelling a closed job. A command outlives an agent that is killed.
func explainClosed(ctx context.Context, conn *client.Conn, info *client.JobInfo) error {
	closed := fmt.Sprintf("job %s was closed at %s", info.ID, phrase.Stamp(info.Closed.UnixMilli()))
	if info.Counts.Failed+info.Counts.Unreachable > 0 {
		switch names, err := findUnknownEnds(ctx, conn, info); {
		case err != nil:
			return call.Errorf(call.NotFound, "%s; its results cannot be read: %v", closed, err)
		case len(names) > 0:
			const text = "%s, but not every machine reported that it finished; it may still be running on %s, and " +
				"can be stopped only there"
			return call.Errorf(call.NotFound, text, closed, phrase.FoldedNames(names))
		}
	}
	return call.Errorf(call.NotFound, "%s; nothing is running", closed)
}

// findUnknownEnds returns the machines on which nobody has seen the call of a closed job end.
func findUnknownEnds(ctx context.Context, conn *client.Conn, info *client.JobInfo) (names []string, err error) {
	late, err := LateResults(ctx, conn, info)
	if err != nil {
		return nil, err
	}
	job, err := conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return nil, err
	}
	defer job.Close()
	for e, err := range job.Events() {
		if err != nil {
			return nil, err
		}
		if g, ok := e.(*client.Group); ok && (g.Code == call.Unknown || g.Code.Unheard()) {
			names = append(names, g.Names...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return late[name] != nil && late[name].Code != call.Unknown
	}), nil
}

// MayStillRun returns the machines on which a rerun of a closed job's command may meet the first run.
func MayStillRun(ctx context.Context, conn *client.Conn, info *client.JobInfo) ([]string, error) {
	isLong := strings.HasPrefix(info.Method, "command.") || info.Method == client.MethodSteps
	if info.Open() || info.Counts.Unreachable == 0 || !isLong {
		return nil, nil
	}
	return findUnknownEnds(ctx, conn, info)
}

// FindToStop is FindJob for a cancellation or a pause. Given the id of an open job, or its end, it does not need the
// overlord's store. The result then has only ID, Method, Starts and Cancelled.
func FindToStop(ctx context.Context, conn *client.Conn, word string) (client.JobInfo, error) {
	// An id begins with the time, so its beginning may well fit a closed job too.
	info, err := conn.FindJob(frommemory.With(ctx), word)
	if err == nil && strings.HasSuffix(info.ID.String(), word) {
		return info, nil
	}
	return conn.FindJob(ctx, word)
}
