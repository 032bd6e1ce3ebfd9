package client

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// scheduleVersion is a version of a schedule with its steps. It is verified, or a draft of this client.
type scheduleVersion struct {
	doc     *schedules.Opened
	signed  schedules.Signed
	comment string
}

// PreviewSchedule says what SetSchedule would change, and fails if that would be refused. It signs nothing, and asks
// for no approval.
func (c *Client) PreviewSchedule(
	ctx context.Context, name string, times ScheduleTimes, s *Steps,
) (*apipb.Preview, error) {
	ctx, c = c.reportStepsByDefault(ctx, s)
	d, err := c.draftNewSchedule(ctx, name, times, s)
	if err != nil {
		return nil, err
	}
	next, err := c.openDraft(d)
	if err != nil {
		return nil, err
	}
	_, p, err := c.compareWithCurrent(ctx, next, d.names)
	if err != nil || !preview.Changes(p) {
		return p, err
	}

	if err := c.confirmDraft(ctx, d); err != nil {
		return nil, err
	}
	v, verdict, err := c.clearSchedule(ctx, next, d.names)
	if v == nil || err != nil {
		return p, err
	}
	if verdict.Denied != nil {
		p.Notes = append(p.Notes, "the change would wait for an approval: "+verdict.Why)
	}
	if err := c.conn.CheckPersonalKey(ctx); err != nil { // A job that only previews should not have the key.
		p.Notes = append(p.Notes, "this computer could not sign the change: "+call.DetailOf(err))
	}
	return p, nil
}

// PreviewStopSchedule says what StopSchedule would remove, and fails if that would be refused.
func (c *Conn) PreviewStopSchedule(ctx context.Context, name string) (*apipb.Preview, error) {
	resp, err := c.Previews.PreviewStopSchedule(ctx, &apipb.StopScheduleRequest{Name: name})
	if err != nil {
		return nil, err
	} else if resp.GetCurrent() == nil {
		return preview.Compare(nil, nil), nil
	}

	s, err := c.scheduleOf(ctx, resp.GetCurrent())
	if err != nil {
		return nil, err
	}
	return preview.Compare(c.listScheduleFields(ctx, s.version(), s.Private), nil), nil
}

func (s Schedule) version() scheduleVersion { return scheduleVersion{s.doc, s.signed, s.Comment} }

func (c *Client) openDraft(d *scheduleDraft) (next scheduleVersion, err error) {
	leaf, err := c.conn.findOwnCertificate()
	if err != nil {
		return next, err
	}
	signer := pki.Verified{Leaf: leaf}
	if signer.Identity, err = pki.IdentityOf(leaf); err != nil {
		return next, err
	}

	next.signed, next.comment = schedules.Signed{Salt: call.NewSalt(c.opt.Private), Args: d.args}, c.opt.Comment
	if next.signed.Body, err = json.Marshal(d.doc); err != nil {
		return next, err
	}
	if next.doc, err = next.signed.OpenDraft(signer); err != nil {
		return next, call.Errorf(call.Invalid, "%v", err)
	}
	return next, nil
}

// findEqualSchedule returns the version in force if a draft would change nothing. After any doubt or error the draft is
// signed, which also reports a refusal.
func (c *Client) findEqualSchedule(ctx context.Context, d *scheduleDraft) (_ Schedule, isEqual bool) {
	if !d.old.Until.Equal(d.doc.Until) {
		return Schedule{}, false
	}
	next, err := c.openDraft(d)
	if err != nil {
		return Schedule{}, false
	}
	current, p, err := c.compareWithCurrent(ctx, next, d.names)
	return current, err == nil && !preview.Changes(p)
}

// compareWithCurrent compares a draft for some sorted machines with the signed bytes that the overlord has. The
// overlord's word can add a difference, but never remove one.
func (c *Client) compareWithCurrent(
	ctx context.Context, next scheduleVersion, names []string,
) (current Schedule, _ *apipb.Preview, _ error) {
	isPrivate := call.Private(next.signed.Salt)
	resp, err := c.conn.Previews.PreviewSetSchedule(ctx, &apipb.PreviewScheduleRequest{
		Body: next.signed.Body, Args: next.signed.Args, Private: isPrivate,
	})
	if err != nil {
		return current, nil, err
	}
	m := resp.GetCurrent()
	if m == nil {
		return current, preview.Compare(nil, c.conn.listScheduleFields(ctx, next, isPrivate)), nil
	}
	if current, err = c.conn.scheduleOf(ctx, m); err != nil {
		return current, nil, err
	}

	old := current.version()
	if m.GetRedacted() { // The overlord has dropped the comment, and would drop it again.
		old.comment = next.comment
	}
	p := c.conn.compareVersions(ctx, old, next, current.Private || isPrivate)

	stale := resp.GetStale()
	if stale == "" && old.doc.Operator() == next.doc.Operator() {
		if stale, err = c.conn.explainUnusable(ctx, old, next); err != nil {
			return current, nil, err
		}
	}
	if stale == "" && !preview.Changes(p) {
		stale, err = c.conn.explainStoppedByRoster(ctx, old, names)
	}
	preview.AddStale(p, stale)
	return current, p, err
}

// compareVersions hides the arguments of both versions if one is private, since they often have the same secret.
func (c *Conn) compareVersions(ctx context.Context, old, next scheduleVersion, isPrivate bool) *apipb.Preview {
	return preview.Compare(c.listScheduleFields(ctx, old, isPrivate), c.listScheduleFields(ctx, next, isPrivate))
}

// explainUnusable says why a version with equal fields cannot stand for next, or returns "".
func (c *Conn) explainUnusable(ctx context.Context, old, next scheduleVersion) (string, error) {
	if old.doc.Name != next.doc.Name || old.doc.Overlord != next.doc.Overlord {
		return "signed under another name, or for another overlord", nil
	}
	claim := old.doc.Claim
	if claim.Evidence != nil && claim.Comment != roster.HideComment(old.signed.Salt, settleComment(old.comment)) {
		return "its comment differs from the signed comment", nil
	}
	return c.ExplainOtherSignature(ctx, old.doc.Signer.Leaf, claim.Keep())
}

// explainStoppedByRoster says why a version of this operator may not run on some sorted machines, or returns "".
func (c *Conn) explainStoppedByRoster(ctx context.Context, old scheduleVersion, names []string) (string, error) {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return "", err
	}
	if c.findSignedSchedule(v.Fleet, old.doc.Name).Compare(old.doc.Serial, old.signed.Body) == consent.Outdated {
		return "this computer has replaced or stopped this version", nil
	}
	if verdict := v.Judge(old.doc.Claim, c.describeWork(ctx, old, names)); verdict.Denied != nil {
		return "stopped by the roster: " + verdict.Why, nil
	}
	return "", nil
}

func (c *Conn) describeWork(ctx context.Context, s scheduleVersion, names []string) roster.Work {
	request := approval.Request{Schedule: s.doc, Method: MethodSteps, Args: s.signed.Args}
	return request.DescribeWork(c.lookUpVersions(ctx), names)
}

// listScheduleFields returns all that an operator chooses for a schedule. Secrets are masked as in schedule show.
func (c *Conn) listScheduleFields(ctx context.Context, s scheduleVersion, hidesArguments bool) []preview.Field {
	fields := []preview.Field{
		{Name: "signer", Value: s.doc.Operator()},
		{Name: "comment", Value: settleComment(s.comment)},
		{Name: "target", Value: s.doc.Target},
		{Name: "exclude", Value: s.doc.Exclude},
		{Name: "typed as", Value: s.doc.Typed.String()},
		{Name: "when", Value: s.doc.DescribeTimes()},
		{Name: "spread", Value: describeSpan(s.doc.Spread)},
		{Name: "within", Value: describeSpan(s.doc.Within)},
		{Name: "until", Value: phrase.StampOf(&s.doc.Until)},
	}
	list, err := steps.Parse(s.signed.Args)
	if err != nil {
		return append(fields, preview.Field{Name: "steps", Value: "(unreadable)"})
	}

	if call.Private(s.signed.Salt) {
		fields = append(fields, preview.Field{Name: "private", Value: "yes"})
	}
	if list.DryRun {
		fields = append(fields, preview.Field{Name: "drift only", Value: "yes"})
	}
	if len(list.Starts) > 0 {
		starts, _ := json.Marshal(list.Starts) // They have come from JSON.
		fields = append(fields, preview.Field{Name: "starts", Value: string(starts), Shown: "at a later step"})
	}

	plan, salt := steps.NewPlan(list, c.lookUpVersions(ctx)), call.NewSalt(hidesArguments)
	for i := range list.Steps {
		name := fmt.Sprint("step ", i+1)
		fields = append(fields, preview.Field{Name: name, Value: list.Identify(i), Shown: plan.StepLine(i, salt)})
	}
	return fields
}

func describeSpan(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return phrase.Duration(d)
}
