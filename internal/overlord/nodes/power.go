package nodes

import (
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/policy"
	"dominion/internal/provision/bmc"
	"dominion/target"
)

// Power implements NodeControlServiceHandler. As with orders, an action that destroys always needs the number of nodes
// confirmed, and one that changes them needs it above the configured guard.
func (ns *Service) Power(ctx context.Context, r *connect.Request[apipb.PowerRequest]) (*connect.Response[apipb.PowerResponse], error) {
	m, action := r.Msg, bmc.Action(r.Msg.Action)
	s, c, err := ns.admit(ctx, policy.NodePower, m.Target)
	if err != nil {
		return nil, err
	}
	if !action.Valid() {
		return nil, call.Errorf(call.Invalid, "the action %.40q is not status, on, off or cycle", m.Action)
	}
	nodes, _, unknown, err := ns.resolve(ctx, s, m.Target, m.Exclude)
	if err != nil {
		return nil, err
	}
	if len(nodes) == 0 && len(unknown) == 0 {
		return nil, errNoMatch(m.Target)
	}
	out := &apipb.PowerResponse{Unknown: target.Fold(unknown)}
	out.Guarded = len(nodes) > 0 && action != bmc.Status && (action != bmc.TurnOn || len(nodes) > ns.Config.Guard)
	for _, n := range nodes {
		out.Nodes = append(out.Nodes, &apipb.PowerResult{Name: n.Name})
	}
	if m.DryRun {
		return connect.NewResponse(out), nil
	}
	if (out.Guarded || m.Confirmed != 0) && int(m.Confirmed) != len(nodes) {
		err := call.Errorf(call.Unconfirmed, "power %s: the target has %d nodes, and %d were confirmed; nothing was switched", action, len(nodes), m.Confirmed)
		ns.access.AuditDenied(ctx, c, policy.NodePower.Name, m.Target, err.Detail)
		return nil, err
	}
	results, err := s.Power(ctx, ns.Life, c.Actor(), nodes, action)
	if err != nil {
		return nil, err
	}
	for i, one := range results {
		if out.Nodes[i].Power = string(one.State); one.Err != nil {
			out.Nodes[i].Error = one.Err.Error()
		}
	}
	return connect.NewResponse(out), nil
}
