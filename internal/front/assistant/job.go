package assistant

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/roster"
)

const jobHelp = `Shows the state of a proposal or a job, and its results in pages. Identical results are
shown once, failures first. "counts" and "failures" always cover all machines. Without "id", it lists your proposals of
the last two days, newest first; for the outcome of one that has started, pass its id.`

const maxWait = 40 // seconds

type jobArguments struct {
	ID      string `json:"id,omitempty" jsonschema:"the id of a job or of a request"`
	Wait    int    `json:"wait,omitempty" jsonschema:"wait up to this many seconds for the job to finish, at most 40"`
	Machine string `json:"machine,omitempty" jsonschema:"show the whole result of this machine, and all machines that share it, as text in pieces"`
	Offset  int    `json:"offset,omitempty" jsonschema:"the next_offset of the previous page or piece"`
}

// requestRow is a proposal. Its state is waiting, approved, started, rejected or ended.
type requestRow struct {
	Request   string    `json:"request"`
	Job       string    `json:"job"`
	State     string    `json:"state"`
	Summary   string    `json:"summary"`
	Detail    string    `json:"detail"`
	Approvers []string  `json:"approvers,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
}

func buildRequestRow(r client.Request) requestRow {
	const maxApprovers = 20
	row := requestRow{
		Request: r.ID, Job: r.Job, State: r.State, Summary: cutText(r.Summary, maxNote), Detail: cutText(r.Detail, 2*maxNote),
	}
	if r.State == roster.Waiting {
		row.Approvers, row.Expires = r.Approvers[:min(len(r.Approvers), maxApprovers)], r.Expires
	}
	return row
}

func adviseOnRequest(r client.Request) string {
	switch r.State {
	case roster.Waiting:
		return "Ask an approver to run: dominion approve " + r.ID + " (or to use the console). " +
			"Then call the \"job\" tool with this id."
	case roster.Rejected:
		return "This request will not run. Ask the user before you propose it again."
	case roster.Ended:
		return "This request can no longer run. If the overlord was restored from a backup, it may have run before that, " +
			"so check the machines. Ask the user before you propose it again."
	}
	return "The order is approved, and the overlord will start it shortly. Call the \"job\" tool with this id and " +
		"\"wait\"."
}

type jobAnswer struct {
	Job      string                    `json:"job"`
	State    string                    `json:"state"`
	Operator string                    `json:"operator"`
	Order    string                    `json:"order"`
	Reason   string                    `json:"reason,omitempty"` // Reason says why the job finished early.
	Stages   *document.RolloutProgress `json:"stages,omitempty"`
	Counts   document.Counts           `json:"counts"`
	Failures map[string]int            `json:"failures,omitempty"` // Failures counts machines by status and code.
	Awaited  *nameList                 `json:"awaited,omitempty"`
	Notes    []string                  `json:"notes,omitempty"`
	Next     string                    `json:"next,omitempty"`
	page
}

func showJob(ctx context.Context, c *session, in jobArguments) (any, error) {
	if in.Wait < 0 {
		return nil, call.Errorf(call.Invalid, "\"wait\" must be from 0 to %d seconds", maxWait)
	}
	if in.ID == "" {
		return c.listRequests(ctx, in)
	}

	info, err := c.awaitJob(ctx, in.ID, time.Duration(min(in.Wait, maxWait))*time.Second)
	if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
		return struct {
			requestRow
			Next string `json:"next"`
		}{buildRequestRow(waiting.Request), adviseOnRequest(waiting.Request)}, nil
	}
	if code := call.CodeOf(err); code == call.NotFound || code == call.Invalid {
		return nil, advise(err, "Call the \"job\" tool without an id to list your proposals. If this id came from "+
			"an earlier response, the overlord may have been restored from a backup, and the order may have run: "+
			"check the machines.")
	}
	if err != nil {
		return nil, err
	}

	if in.Machine != "" {
		return c.showWholeResult(ctx, &info, in.Machine, in.Offset)
	}
	return c.showResults(ctx, &info, in.Offset)
}

func (c *session) listRequests(ctx context.Context, in jobArguments) (any, error) {
	if in.Machine != "" {
		return nil, call.Errorf(call.Invalid, "the argument \"machine\" requires a job id")
	}
	all, err := c.conn.Requests(ctx)
	if err != nil {
		return nil, err
	}

	all = slices.DeleteFunc(all, func(r client.Request) bool { return r.Kind != roster.Order })
	slices.Reverse(all)
	answer := new(page)
	return answer, answer.fill(answer, in.Offset, len(all), func(i int) any { return buildRequestRow(all[i]) })
}

// awaitJob returns a job once it is closed, or once the time has passed. The error is a *client.WaitingError if the
// job's request has not started it.
func (c *session) awaitJob(ctx context.Context, id string, patience time.Duration) (client.JobInfo, error) {
	id, err := c.findJobOfRequest(ctx, id)
	if err != nil {
		return client.JobInfo{}, err
	}

	deadline := time.Now().Add(patience)
	pauses := retry.Backoff{First: 10 * time.Millisecond, Most: time.Second / 2}
	for {
		info, err := c.conn.FindJob(ctx, id)
		isPending := err == nil && info.Open()
		if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
			isPending = waiting.State != roster.Rejected && waiting.State != roster.Ended
		}
		if !isPending || time.Now().After(deadline) {
			return info, err
		}
		if err := pauses.Wait(ctx); err != nil {
			return info, err
		}
	}
}

// findJobOfRequest returns any other id unchanged. FindJob would search all jobs before it tries the requests.
func (c *session) findJobOfRequest(ctx context.Context, id string) (string, error) {
	id = strings.TrimSpace(id)
	if _, err := call.ParseJobID(id); err == nil {
		return id, nil
	}

	all, err := c.conn.Requests(ctx)
	if at := slices.IndexFunc(all, func(r client.Request) bool { return r.ID == id && r.Job != "" }); at >= 0 {
		return all[at].Job, nil
	}
	return id, err
}
