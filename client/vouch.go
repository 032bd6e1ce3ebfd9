package client

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/answer"
	"dominion/internal/wire/stream"
	"dominion/internal/work/approval"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/module"
	"dominion/target"
)

// Approval says what becomes of an order for which the roster wants a second person.
type Approval uint8

// The values of Options.Approval.
const (
	AwaitApproval Approval = iota // Call waits for the answer. The end of its context withdraws the request.
	LeaveRequest                  // Call returns a *WaitingError. The overlord starts the order once it is approved.
	AskNobody                     // Call fails with the code Denied.
)

// clearance is what the roster says of an order before it is signed. It is zero for an operator outside a roster.
type clearance struct {
	roster        *Roster
	right         *roster.Evidence // It stands for the approvals, and may be nil.
	needsApproval bool
}

func (c *Conn) lookUpVersions(ctx context.Context) steps.Catalogue {
	return func(method string) []module.Schema {
		versions, _ := c.Versions(ctx, method) // The caller has checked the methods.
		return versions
	}
}

// clearOrder refuses a hopeless order before it costs a touch.
func (c *Client) clearOrder(ctx context.Context, method string, args []byte, names []string) (cl clearance, err error) {
	if cl.roster, err = c.conn.findOwnRoster(ctx); cl.roster == nil || err != nil {
		return cl, cmp.Or(err, consent.CheckUnapproved(ctx, names))
	}
	if err := c.checkNames(cl.roster, names); err != nil {
		return cl, err
	}
	order := &call.Order{Count: len(names), IssuedAt: time.Now(), NotBefore: c.opt.At}
	request := approval.Request{Order: order, Names: names, Method: method, Args: args}
	work := request.DescribeWork(c.conn.lookUpVersions(ctx), nil)
	alone := roster.Unsigned(roster.Order, c.conn.context.Operator)
	verdict := cl.roster.Decide(alone, work)
	if err := consent.CheckUnapproved(ctx, nameset.Subtract(names, verdict.Denied)); err != nil {
		return cl, err
	}
	if verdict.Denied == nil && verdict.IsEmergency {
		c.conn.notify("this order uses the roster's emergency line, and raises a critical event")
	}
	if verdict.Denied == nil {
		return cl, nil
	}
	if err := roster.FindHopeless(cl.roster.Roster, alone, work); err != nil {
		return cl, err
	}
	if consent.IsApprovalDemanded(ctx) {
		cl.needsApproval = true
		return cl, nil
	}
	if cl.right, err = c.conn.findRight(ctx, cl.roster, work); cl.right != nil && !stream.Opens(method) {
		c.conn.notify("using your temporary right %s; no stage or step will start after %s",
			cl.right.ID(), phrase.Stamp(cl.right.UntilMs))
	}
	if cl.needsApproval = cl.right == nil; err == nil && cl.needsApproval && c.opt.Approval == AskNobody {
		err = call.Errorf(call.Denied, "%s; ask for it with: dominion request '%s' %s --for 1h", verdict.Why,
			target.Fold(verdict.Denied), method)
	}
	return cl, err
}

// checkNames shows the machines that rest on the overlord's word, unless the roster's own groups confirm them.
func (c *Client) checkNames(v *Roster, names []string) error {
	if !c.usesGroups() && c.opt.Rerun == "" {
		return nil
	}
	expr := c.expr
	if c.except != nil {
		expr = expr.Without(c.except)
	}
	group := func(name string) ([]string, bool) { return v.FindGroup(name, names) }
	own, err := expr.Resolve(target.Env{Known: names, Group: group})
	if extra := nameset.Subtract(names, own.Names); err == nil && len(extra) > 0 {
		return call.Errorf(call.Denied,
			"the overlord claims that %q matches %s, but the roster's groups disagree; nothing was sent",
			c.target, target.Fold(extra))
	}
	if err != nil || c.opt.Where != "" || c.opt.Rerun != "" {
		c.conn.notify("signing for %s", target.Fold(names))
	}
	return nil
}

// RosterState is what the overlord says of the roster on some machines.
type RosterState = roster.Holders

// RosterStates asks the whole tree.
func (c *Conn) RosterStates(ctx context.Context) ([]RosterState, error) {
	resp, err := c.Rosters.RosterStates(ctx, new(apipb.RosterEmpty))
	if err != nil {
		return nil, err
	}
	return answer.ParseRosterStates(resp.States)
}

// findRight returns the longest of this operator's rights that allows some work, or nil.
func (c *Conn) findRight(ctx context.Context, v *Roster, work roster.Work) (*roster.Evidence, error) {
	var rights []*roster.Evidence
	all, err := c.Requests(ctx)
	for _, r := range all {
		if r.Kind == roster.Right && r.State == roster.Approved {
			rights = append(rights, r.evidence)
		}
	}
	return roster.ChooseRight(v.Roster, c.context.Operator, rights, work), err
}

// vouchForOrder gives a finished request its evidence. If that took an approval, it returns the id of that request.
func (c *Client) vouchForOrder(ctx context.Context, cl clearance, req *apipb.CallRequest) (id string, _ error) {
	if cl.roster == nil {
		return "", nil
	}
	req.Comment = settleComment(req.Comment)
	s := roster.Statement{Kind: roster.Order, Comment: roster.HideComment(req.Salt, req.Comment), TimeoutMs: req.TimeoutMs}
	if s.DuringMaintenance = req.DuringMaintenance; c.opt.Rollout.On() {
		s.Stages = c.opt.Rollout.String()
	}
	e, err := c.conn.signStatement(ctx, cl.roster, s, req.Order, cl.right)
	if err != nil {
		return "", err
	} else if !cl.needsApproval {
		req.Evidence = e.Encoded
		return "", nil
	}
	r, err := c.conn.obtainApproval(ctx, e, &apipb.ApprovalRequest{Call: req, Comment: req.Comment}, c.opt.Approval)
	req.Evidence = roster.Claim{Evidence: r.evidence}.Keep()
	return e.ID(), err
}

// startApproved starts a job that the overlord starts by itself if its author is slow.
func (j *Job) startApproved(ctx context.Context, request string) error {
	err := j.start(j.line.order)
	switch {
	case err == nil || request == "":
	case call.CodeOf(err) == call.Repeated:
		j.first = append(j.first, j.lost(call.Errorf(call.Unavailable, "the overlord has already started the "+
			"approved order")))
		return nil
	default: // An order whose author has seen it fail must not start later.
		j.conn.withdrawRequest(ctx, request)
	}
	return err
}

// clearSchedule refuses a hopeless schedule for some sorted machines before it costs a touch. The verdict says whether
// it needs an approval. Both results are nil for an operator outside a roster.
func (c *Client) clearSchedule(
	ctx context.Context, s scheduleVersion, names []string,
) (*Roster, *roster.Verdict, error) {
	v, err := c.conn.findOwnRoster(ctx)
	if v == nil || err != nil {
		return nil, nil, err
	}
	work, alone := c.conn.describeWork(ctx, s, names), roster.Unsigned(roster.Schedule, s.doc.Operator())
	verdict := v.Decide(alone, work)
	if err = c.checkNames(v, names); err == nil && verdict.Denied != nil {
		err = roster.FindHopeless(v.Roster, alone, work)
	}
	return v, verdict, err
}

// vouchForSchedule returns a schedule with its evidence, after the approvals that today's machines need. If an equal
// schedule already waits for them, it returns that one.
func (c *Client) vouchForSchedule(
	ctx context.Context, signed schedules.Signed, d *scheduleDraft,
) (schedules.Signed, error) {
	next, err := c.openDraft(d)
	if err != nil {
		return signed, err
	}
	v, verdict, err := c.clearSchedule(ctx, next, d.names)
	if v == nil || err != nil {
		return signed, err
	}

	if verdict.Denied != nil {
		if r, asked, isFound := c.conn.findEqualRequest(ctx, next, d.old.serial); isFound {
			r, err = c.conn.joinRequest(ctx, r)
			asked.Evidence = roster.Claim{Evidence: r.evidence}.Keep()
			return asked, err
		}
	}

	m := &apipb.ApprovalRequest{Comment: settleComment(c.opt.Comment)}
	s := roster.Statement{Kind: roster.Schedule, Comment: roster.HideComment(signed.Salt, m.Comment)}
	var r Request
	if r.evidence, err = c.conn.signStatement(ctx, v, s, signed.Body, nil); err == nil && verdict.Denied != nil {
		m.Schedule, _ = json.Marshal(signed) // Bytes always encode.
		r, err = c.conn.obtainApproval(ctx, r.evidence, m, AwaitApproval)
	}
	signed.Evidence = roster.Claim{Evidence: r.evidence}.Keep()
	return signed, err
}
