package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// requestLook is the time between two questions about a request. The overlord gives its author 3 s to start it.
const requestLook = 500 * time.Millisecond

var errNoPerson = call.Errorf(call.Denied,
	"this requires the login of a person in the roster; see: dominion roster --help")

// Request asks a second person for an order, a schedule, or a right for a time; see docs/security/roster.md.
type Request struct {
	ID     string `json:"id"`     // It is the beginning of Digest.
	Digest string `json:"digest"` // It is that of the signed statement, in hex.
	Kind   string `json:"kind"`   // It is order, schedule or right.
	Author string `json:"author"`

	// The rest is the overlord's word. Never approve by it.
	State     string    `json:"state"` // It is waiting, approved, started, rejected or ended.
	Detail    string    `json:"detail"`
	Summary   string    `json:"summary"`
	Job       string    `json:"job,omitempty"`
	Approvers []string  `json:"approvers"`
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires"`

	evidence *roster.Evidence
}

func requestOf(m *apipb.ApprovalRequest) (Request, error) {
	e, err := roster.OpenEvidence(m.GetEvidence())
	if err != nil {
		return Request{}, call.Errorf(call.Internal, "the overlord sent a request that cannot be verified: %v", err)
	}
	return Request{
		ID: e.ID(), Digest: roster.DigestOf(e.Encode())[len("sha256:"):], Kind: e.Kind, Author: e.Author,
		State: m.State, Detail: m.Detail, Summary: m.Summary, Job: m.Job, Approvers: append([]string{}, m.Approvers...),
		Created: timeOf(m.CreatedMs).UTC(), Expires: timeOf(m.ExpiresMs).UTC(), evidence: e,
	}, nil
}

// WaitingError stands for a job that does not exist, because its request waits or has come to nothing. Its code is
// NotFound.
type WaitingError struct {
	Request
	IsNew bool // Call has just left the request.
}

func (e *WaitingError) Error() string { return call.DetailOf(e.Unwrap()) }

// Unwrap returns a *call.Error.
func (e *WaitingError) Unwrap() error {
	return call.Errorf(call.NotFound, "no job %s exists; its approval request %s is %s: %s",
		e.Job, e.ID, e.State, e.Detail)
}

// explainMissingJob returns err, unless a request explains it.
func (c *Conn) explainMissingJob(ctx context.Context, id call.JobID, err error) error {
	if call.CodeOf(err) == call.NotFound {
		if r, _, unknown := c.readRequest(ctx, id.String(), false); unknown == nil {
			return &WaitingError{Request: r}
		}
	}
	return err
}

// AwaitJob is FindJob, but waits for a job whose request is still open.
func (c *Conn) AwaitJob(ctx context.Context, word string) (JobInfo, error) {
	for told := false; ; told = true {
		info, err := c.FindJob(ctx, word)
		e, _ := errors.AsType[*WaitingError](err)
		if e == nil || e.State == roster.Rejected || e.State == roster.Ended {
			return info, err
		} else if e.State == roster.Started { // It has started between the two questions.
			return c.FindJob(ctx, word)
		} else if !told && e.State == roster.Waiting {
			c.notify("%v", e)
		}
		if err := await.Sleep(ctx, requestLook); err != nil {
			return info, err
		}
	}
}

// Requests lists this operator's requests of the last two days, and those that she may answer, the oldest first.
func (c *Conn) Requests(ctx context.Context) ([]Request, error) {
	resp, err := c.Rosters.ListRequests(ctx, new(apipb.ListRequestsRequest))
	if err != nil {
		return nil, err
	}
	all := make([]Request, len(resp.Requests))
	for i, m := range resp.Requests {
		if all[i], err = requestOf(m); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (c *Conn) readRequest(ctx context.Context, id string, whole bool) (Request, *apipb.ApprovalRequest, error) {
	resp, err := c.Rosters.ListRequests(ctx, &apipb.ListRequestsRequest{Id: id, Whole: whole})
	if err != nil {
		return Request{}, nil, err
	}
	m := cmp.Or(resp.Requests...)
	r, err := requestOf(m)
	return r, m, err
}

// obtainApproval files a request, and returns it once it is approved.
func (c *Conn) obtainApproval(
	ctx context.Context, e *roster.Evidence, m *apipb.ApprovalRequest, how Approval,
) (r Request, err error) {
	m.Evidence = e.Encoded
	resp, err := c.Rosters.AskApproval(ctx, m)
	if err == nil {
		r, err = requestOf(resp)
	}
	if err == nil && r.State == roster.Waiting {
		c.notify("%s; waiting until %s for: dominion approve %s%s",
			r.Detail, phrase.StampOf(&r.Expires), e.ID(), c.findFlagForSub(ctx))
		if how == LeaveRequest {
			return r, &WaitingError{Request: r, IsNew: true}
		}
		r, err = c.awaitAnswer(ctx, r)
	}
	switch {
	case err != nil:
		c.withdrawRequest(ctx, e.ID())
	case r.State != roster.Approved && r.State != roster.Started:
		err = call.Errorf(call.Denied, "the request %s is closed: %s", e.ID(), r.Detail)
	default:
		c.notify("%s", r.Detail)
	}
	return r, err
}

// findFlagForSub returns the flag that leads another person's command to this overlord, if it is a sub-overlord.
func (c *Conn) findFlagForSub(ctx context.Context) string {
	resp, err := c.Fleet.Status(ctx, new(apipb.StatusRequest))
	if err != nil || resp.GetParent() == nil { // The request is filed, and only the hint is poorer.
		return ""
	}
	return " --overlord " + shellword.Quote(c.where)
}

// awaitAnswer outlasts a restart of the overlord.
func (c *Conn) awaitAnswer(ctx context.Context, r Request) (Request, error) {
	for r.State == roster.Waiting {
		if err := await.Sleep(ctx, requestLook); err != nil {
			return r, err
		}
		next, _, err := c.readRequest(ctx, r.ID, false)
		if transient(err) && time.Now().Before(r.Expires) {
			continue
		} else if err != nil {
			return r, err
		}
		if next.State == roster.Waiting && next.Detail != r.Detail {
			c.notify("%s", next.Detail)
		}
		r = next
	}
	return r, nil
}

func (c *Conn) withdrawRequest(ctx context.Context, id string) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), dialWait)
	defer stop()
	switch _, err := c.Reject(ctx, id, ""); call.CodeOf(err) {
	case call.OK:
		c.notify("withdrew the request %s", id)
	case call.NotFound:
	case call.Conflict:
		c.notify("%s", call.DetailOf(err))
	default:
		c.notify("the request is still open, and will run if it is approved; withdraw it with: dominion reject %s", id)
	}
}

// Reject ends a request, or a right that it has given. id may be the beginning of one.
func (c *Conn) Reject(ctx context.Context, id, reason string) (Request, error) {
	return c.answerRequest(ctx, &apipb.AnswerRequestRequest{Id: roster.Shorten(id), Reason: reason})
}

func (c *Conn) answerRequest(ctx context.Context, answer *apipb.AnswerRequestRequest) (Request, error) {
	resp, err := c.Rosters.AnswerRequest(ctx, answer)
	if err != nil {
		return Request{}, err
	}
	return requestOf(resp)
}

// RequestRight asks for some methods on the target, from now on. Later orders use the right by themselves. Of the
// options, only Comment and Approval count.
func (c *Client) RequestRight(ctx context.Context, methods string, length time.Duration) (none Request, _ error) {
	if _, err := target.Glob(methods); err != nil {
		return none, call.Errorf(call.Invalid, "%v", err)
	} else if c.expr.UsesGroups() || length < time.Second || length > roster.MaxWait {
		return none, call.Errorf(call.Invalid,
			"a temporary right needs a target of names or patterns, without groups, and must last from 1s to 24h")
	}
	v, err := c.conn.findOwnRoster(ctx)
	if v == nil || err != nil {
		return none, cmp.Or(err, error(errNoPerson))
	}
	now, m := time.Now(), &apipb.ApprovalRequest{Comment: settleComment(c.opt.Comment)}
	e, err := c.conn.signStatement(ctx, v, roster.Statement{
		Kind: roster.Right, Comment: roster.HideComment(nil, m.Comment), Methods: methods, Targets: c.target,
		FromMs: now.UnixMilli(), UntilMs: now.Add(length).UnixMilli(),
	}, nil, nil)
	if err != nil {
		return none, fmt.Errorf("create the request: %w", err)
	}
	r, err := c.conn.obtainApproval(ctx, e, m, c.opt.Approval)
	if _, waits := errors.AsType[*WaitingError](err); waits {
		return r, nil
	}
	return r, err
}
