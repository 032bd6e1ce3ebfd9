package order

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/module"
	"dominion/target"
)

// CheckCall says what the overlord's policy and the roster would answer to a call. It runs nothing.
func CheckCall(ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest) (document.Check, error) {
	resp, err := conn.Access.CheckPolicy(ctx, req)
	if err != nil {
		return document.Check{}, err
	}
	return completeCheck(ctx, conn, req, resp)
}

// CheckCallInDraft is CheckCall with the text of a policy in place of the overlord's.
func CheckCallInDraft(
	ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest, draft []byte,
) (document.Check, error) {
	question := &apipb.PreviewPolicyRequest{Check: req, Draft: draft}
	resp, err := conn.Previews.PreviewPolicy(ctx, question)
	if err != nil {
		return document.Check{}, err
	}
	return completeCheck(ctx, conn, req, resp)
}

func completeCheck(
	ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest, answer *apipb.CheckPolicyResponse,
) (document.Check, error) {
	check := document.CheckOf(answer)
	if policy.IsAction(req.Method) {
		return check, nil
	}
	return addRoster(ctx, conn, req, check)
}

// checkOwnOrder is CheckCall for this operator's order to some machines.
func checkOwnOrder(
	ctx context.Context, conn *client.Conn, method string, args []byte, names []string, at time.Time,
) (document.Check, error) {
	req := &apipb.CheckPolicyRequest{Target: target.Fold(names), Method: method, Args: policy.CallOf(method, args).Args}
	if !at.IsZero() {
		req.AtMs = at.UnixMilli()
	}

	// The overlord may refuse this question. The roster's answer still counts.
	answer := &apipb.CheckPolicyResponse{Verdicts: []*apipb.PolicyVerdict{{Machines: req.Target, Allowed: true}}}
	if resp, err := conn.Access.CheckPolicy(ctx, req); err == nil {
		answer = resp
	}
	return addRoster(ctx, conn, req, document.CheckOf(answer))
}

// addRoster divides the machines that the overlord's policy allows by the roster's answers.
func addRoster(
	ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest, check document.Check,
) (document.Check, error) {
	v, err := conn.Roster(ctx)
	if err != nil {
		return check, err
	}
	self := cmp.Or(conn.Login().Operator, "root")
	operator := cmp.Or(strings.TrimPrefix(strings.ToLower(req.Operator), "operator/"), self)
	if _, digest := conn.ServedRoster(); v == nil && (digest != roster.Hidden || operator != self) {
		return check, nil // The overlord's note tells of a roster that is hidden.
	}

	rulings, err := forecastCall(ctx, conn, v, operator, req, check.ListMachines())
	if err != nil {
		return check, err
	}
	check.Notes = slices.DeleteFunc(check.Notes, func(note string) bool { return note == roster.NoteUnchecked })
	if operator == self {
		if err := conn.CheckPersonalKey(ctx); err != nil {
			rulings = []roster.Ruling{{
				Answer: roster.AnswerDenied, Machines: check.ListMachines(), Reason: call.DetailOf(err), StopsOrder: true,
			}}
		}
	}
	check.Divide(rulings)
	return check, nil
}

// forecastCall asks a version about a call on some sorted machines. v is nil if it is hidden from the operator.
func forecastCall(
	ctx context.Context, conn *client.Conn, v *client.Roster, operator string, req *apipb.CheckPolicyRequest,
	machines []string,
) ([]roster.Ruling, error) {
	states, err := conn.RosterStates(ctx)
	if err != nil {
		return nil, err
	}
	work, e := describeCall(ctx, conn, req, machines), roster.Unsigned(roster.Order, operator)
	if v == nil {
		return roster.Forecast(nil, e, work, states), nil
	}

	if v.ListGuarded(roster.Order, operator, work) != nil {
		rights, err := ListRights(ctx, conn)
		if err != nil {
			return nil, err
		}
		e.Right = roster.ChooseRight(v.Roster, operator, rights, work)
	}
	return roster.Forecast(v.Roster, e, work, states), nil
}

func describeCall(
	ctx context.Context, conn *client.Conn, req *apipb.CheckPolicyRequest, machines []string,
) roster.Work {
	order := &call.Order{Count: len(machines)}
	request := approval.Request{Order: order, Names: machines, Method: req.Method, Args: req.Args}
	work := request.DescribeWork(func(method string) []module.Schema {
		versions, _ := conn.Versions(ctx, method) // A condition on the arguments of an unknown method denies.
		return versions
	}, nil)
	if req.Args == nil {
		work.Calls = policy.CallsOf(req.Method)
	}
	if req.AtMs != 0 {
		work.At = time.UnixMilli(req.AtMs)
	}
	return work
}

// ListRights returns the approved rights for a time that this operator may read.
func ListRights(ctx context.Context, conn *client.Conn) (rights []*roster.Evidence, _ error) {
	resp, err := conn.Rosters.ListRequests(ctx, new(apipb.ListRequestsRequest))
	if err != nil {
		return nil, err
	}
	for _, m := range resp.GetRequests() {
		e, err := roster.OpenEvidence(m.GetEvidence())
		if err == nil && e.Kind == roster.Right && m.GetState() == roster.Approved {
			rights = append(rights, e)
		}
	}
	return rights, nil
}
