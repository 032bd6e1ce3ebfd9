package admin

import (
	"context"
	"fmt"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
)

// ApproveRequest signs a request that the operator has read.
func (a Actor) ApproveRequest(ctx context.Context, review *client.Review) (Outcome, error) {
	request, err := a.Conn.Approve(ctx, review)
	return DescribeRequest(request), err
}

// RejectRequest rejects a request or revokes a temporary right, and names the lists of steps that lose their cleanup.
func (a Actor) RejectRequest(ctx context.Context, id, reason string) (Outcome, error) {
	skipped := ListSkippedCleanup(ctx, a.Conn, &apipb.ListRunningStepsRequest{Right: id})
	request, err := a.Conn.Reject(ctx, id, reason)
	if err != nil {
		return Outcome{}, err
	}

	out := DescribeRequest(request)
	if len(skipped) > 0 {
		out.Rows = DescribeStoppedSteps(skipped)
		out.Document = struct {
			client.Request
			Steps []document.StoppedSteps `json:"steps"`
		}{request, skipped}
	}
	return out, nil
}

// DescribeRequest reports the state of a request.
func DescribeRequest(r client.Request) Outcome {
	state := r.Detail
	if r.Kind == roster.Right && r.State == roster.Approved {
		state = fmt.Sprintf("%s has the right until %s", r.Author, phrase.StampOf(&r.Expires))
	}
	return Outcome{Lines: []string{r.ID + ": " + state}, Document: r}
}
