package order

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
)

// Follow passes a job's events to take, until the job closes or take fails. The first result is nil if the events end
// while the job is open, as they do with client.WatchOptions.Now.
func Follow(job *client.Job, take func(client.Event) error) (*client.Closed, error) {
	for e, err := range job.Events() {
		if err == nil {
			err = take(e)
		}
		if err != nil {
			return nil, err
		}
		if closed, ok := e.(*client.Closed); ok {
			return closed, nil
		}
	}
	return nil, nil
}

// AwaitAccepted passes a job's events to take until the overlord has the job, which then needs no reader.
func AwaitAccepted(job *client.Job, take func(client.Event) error) error {
	if job.Accepted() {
		return nil
	}
	for e, err := range job.Events() {
		if err == nil {
			err = take(e)
		}
		if err != nil || job.Accepted() {
			return err
		}
	}
	return nil
}

// Results gathers the documents of a job's results. The zero value is ready for use.
type Results struct {
	Late map[string]*client.Group // It comes from LateResults, and may be nil.
	kept []document.Result
}

// Split yields a document for each machine of a group. A success without its answer is a failure there.
func (r *Results) Split(g *client.Group) iter.Seq[document.Result] {
	g = g.FailIfAnswerMissing()
	return func(yield func(document.Result) bool) {
		for result := range g.Results() {
			doc := document.ResultOf(result, g.Status)
			if late := r.Late[result.Machine]; late != nil {
				late = late.FailIfAnswerMissing()
				doc.Late = new(document.ResultOf(slices.Collect(late.Results())[0], late.Status))
			}
			if !yield(doc) {
				return
			}
		}
	}
}

// Keep adds a result to those of Sorted and Document.
func (r *Results) Keep(doc document.Result) { r.kept = append(r.kept, doc) }

// Sorted returns the kept results by machine. The list is never nil.
func (r *Results) Sorted() []document.Result {
	if r.kept == nil {
		return []document.Result{}
	}
	slices.SortFunc(r.kept, func(x, y document.Result) int { return cmp.Compare(x.Machine, y.Machine) })
	return r.kept
}

// Document returns the whole job with the kept results. Set its Reason or Open if they apply.
func (r *Results) Document(job *client.Job, method string) document.JobResults {
	doc := document.JobResults{Method: method, Counts: document.CountsOf(job.Counts()), Results: r.Sorted()}
	for _, result := range doc.Results {
		if result.Cause == call.NotKept {
			doc.Counts.Answered--
			doc.Counts.Failed++
		}
	}
	doc.Maintenance, doc.Offline = document.MaintenanceOf(job.Maintenance), job.Offline
	if !job.ID.IsZero() {
		doc.Job = job.ID.String()
	}
	return doc
}

// LateResults returns the results that came after the job had given their machines up, by machine.
func LateResults(ctx context.Context, conn *client.Conn, info *client.JobInfo) (map[string]*client.Group, error) {
	groups, err := conn.LateResults(ctx, info)
	late := make(map[string]*client.Group)
	for _, g := range groups {
		for _, name := range g.Names {
			late[name] = g
		}
	}
	return late, err
}

// GroupUnexpected returns a stand-in for the machines that have only a late result. A scheduled run does not wait for
// a machine on which its schedule should have stopped. The group may be empty.
func GroupUnexpected(job *client.Job, late map[string]*client.Group) *client.Group {
	unexpected := maps.Clone(late)
	for _, name := range job.Names {
		delete(unexpected, name)
	}
	return &client.Group{
		Names: slices.Sorted(maps.Keys(unexpected)), Status: call.Unreachable, Code: call.NoAnswer,
		Detail: "the job did not wait for this machine",
	}
}
