package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
)

func (c *Console) showRequests(ctx context.Context, _ *request) (view, error) {
	list, err := c.conn.Requests(ctx)
	slices.Reverse(list)
	return view{template: "requests", title: "Requests", section: "requests", data: list, every: slowPages}, err
}

func (c *Console) showRequest(ctx context.Context, r *request) (view, error) {
	v := view{template: "request", title: "Request", section: "requests", every: 5 * time.Second}
	review, err := c.conn.Review(ctx, r.PathValue("digest"))
	if err == nil {
		v.data = struct {
			*client.Review
			// The button needs the whole digest in the address, so that no update can swap the request below it.
			IsOpen, IsExact bool
		}{review, review.CheckOpen() == nil, review.Digest == r.PathValue("digest")}
	}
	return v, err
}

func (c *Console) approveRequest(ctx context.Context, r *request) (outcome, error) {
	if c.opt.ReadOnly {
		return outcome{}, errReadOnly
	}
	review, err := c.conn.Review(ctx, r.PathValue("digest"))
	if err != nil {
		return outcome{}, err
	} else if review.Digest != r.PathValue("digest") {
		return outcome{}, call.Errorf(call.Invalid, "the request's full digest is required")
	}
	var rows []string
	for _, row := range review.Rows {
		rows = append(rows, fmt.Sprint(strings.TrimSpace(row.Name), " ", row.Value, strings.Join(row.Lines, `\n`)))
	}
	command := c.commandLine("approve", "--yes", review.Digest)
	summary := fmt.Sprintf("approve the %s %s of %s", review.Kind, review.ID, review.Author)
	// The terminal shows all of it too, since a script in the browser could change the page.
	q := Question{Command: command + " # " + strings.Join(rows, "; "), Summary: summary, IsFinal: true}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return Question{Command: command}.report(c.actor.ApproveRequest(ctx, review))
}

func (c *Console) refuseRequest(ctx context.Context, r *request) (outcome, error) {
	id := fmt.Sprintf("%.16s", r.PathValue("digest"))
	q := Question{Command: c.commandLine("reject", id), Summary: "reject the request " + id, IsFinal: true}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.RejectRequest(ctx, id, ""))
}
