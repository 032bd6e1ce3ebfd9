package client

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/internal/work/schedules"
)

// findEqualRequest returns this operator's open request for an equal schedule, so that nobody is asked twice. Its
// version is newer than the serial number replaced. After any doubt or error it finds none.
func (c *Conn) findEqualRequest(
	ctx context.Context, next scheduleVersion, replaced uint64,
) (_ Request, _ schedules.Signed, isFound bool) {
	all, _ := c.Requests(ctx)
	for _, r := range all {
		isOpen := r.State == roster.Waiting || r.State == roster.Approved
		hasName := strings.HasPrefix(r.Summary, "the schedule "+next.doc.Name+" ") // Reading a request prolongs it.
		if !isOpen || !hasName || r.Author != next.doc.Operator() {
			continue
		}

		asked, err := c.readRequestedSchedule(ctx, r.ID)
		if err != nil || asked.doc.Serial <= replaced || time.Now().After(asked.doc.Signer.Leaf.NotAfter) {
			continue
		}
		why, err := c.explainUnusable(ctx, asked, next)
		if why == "" && err == nil && !preview.Changes(c.compareVersions(ctx, asked, next, true)) {
			return r, asked.signed, true
		}
	}
	return Request{}, schedules.Signed{}, false
}

// readRequestedSchedule verifies the schedule of a request.
func (c *Conn) readRequestedSchedule(ctx context.Context, id string) (s scheduleVersion, _ error) {
	_, m, err := c.readRequest(ctx, id, true)
	if err != nil {
		return s, err
	}
	opened, err := approval.Open(m, c.trust)
	if err != nil {
		return s, err
	} else if opened.Schedule == nil {
		return s, call.Errorf(call.Invalid, "the request %s does not contain a schedule", id)
	}

	s.doc, s.comment = opened.Schedule, opened.Comment
	err = json.Unmarshal(m.GetSchedule(), &s.signed)
	return s, err
}

// joinRequest waits for the answer to another command's request. It never withdraws that request.
func (c *Conn) joinRequest(ctx context.Context, r Request) (Request, error) {
	if r.State == roster.Waiting {
		c.notify("an identical request is already open; waiting until %s for: dominion approve %s",
			phrase.StampOf(&r.Expires), r.ID)
	}
	r, err := c.awaitAnswer(ctx, r)
	if err != nil {
		return r, err
	} else if r.State != roster.Approved {
		return r, call.Errorf(call.Denied, "the request %s is closed: %s", r.ID, r.Detail)
	}
	c.notify("%s", r.Detail)
	return r, nil
}
