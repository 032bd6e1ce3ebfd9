package provisioning

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/provision"
	"dominion/internal/provision/bmc"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// powerOrder is a power action that its caller may ask for.
type powerOrder struct {
	service *provision.Service
	by      caller.Caller
	target  string
	action  bmc.Action
	nodes   []provision.Node
}

func (ns *Service) admitPower(ctx context.Context, expr, action string) (o powerOrder, err error) {
	o.target, o.action = expr, bmc.Action(action)
	if o.service, o.by, err = ns.admit(ctx, policy.NodePower, expr); err == nil && !o.action.Valid() {
		err = call.Errorf(call.Invalid, "unknown power action %.40q; use status, on, off or cycle", action)
	}
	return o, err
}

// isGuarded reports whether the number of nodes must be confirmed. As with orders, an action that destroys always
// needs that, and one that changes them needs it above the configured guard.
func (ns *Service) isGuarded(o powerOrder) bool {
	return len(o.nodes) > 0 && o.action != bmc.Status && (o.action != bmc.TurnOn || len(o.nodes) > ns.Config.Guard)
}

// startPower starts an action. The channel gets one result for each node, whether or not anybody reads it. When ctx
// ends or the overlord begins to stop, the nodes that still wait for their turn are skipped.
func (ns *Service) startPower(
	ctx context.Context, o powerOrder, confirmed uint32,
) (<-chan provision.PowerResult, error) {
	if (ns.isGuarded(o) || confirmed != 0) && int(confirmed) != len(o.nodes) {
		err := call.Errorf(call.Unconfirmed,
			"power %s: the target has %d nodes, and %d were confirmed; nothing was switched",
			o.action, len(o.nodes), confirmed)
		ns.access.AuditDenied(ctx, o.by, policy.NodePower.Name, o.target, err.Detail)
		return nil, err
	}
	log := powerLog{ns, o.by.Actor(), o.action, o.by}
	if err := log.recordOrder(ctx, o.nodes); err != nil {
		return nil, err
	}
	results := make(chan provision.PowerResult, len(o.nodes))
	wanted, skip := context.WithCancelCause(ctx)
	ns.Background.Go(func() {
		select {
		case <-wanted.Done():
		case <-ns.Stopping:
			skip(errors.New("the overlord is stopping"))
		}
	})
	ns.Background.Go(func() {
		defer skip(nil)
		o.service.Power(wanted, ns.Life, o.nodes, o.action, log, results)
	})
	return results, nil
}

// AwaitPower waits until no BMC is in use or ctx ends. A cycle may run although its operator has left.
func (ns *Service) AwaitPower(ctx context.Context) {
	if ns.prov != nil {
		ns.prov.service.AwaitPower(ctx)
	}
}

// Power implements NodeControlServiceHandler. If the request has a deadline, it answers before that with the results
// so far, so that a slow BMC does not cost the caller those of the others.
func (ns *Service) Power(ctx context.Context, m *apipb.PowerRequest) (*apipb.PowerResponse, error) {
	o, err := ns.admitPower(ctx, m.Target, m.Action)
	if err != nil {
		return nil, err
	}
	var unknown []string
	if o.nodes, _, unknown, err = ns.resolve(ctx, o.service, m.Target, m.Exclude); err != nil {
		return nil, err
	}
	if len(o.nodes) == 0 && len(unknown) == 0 {
		return nil, errNoMatch(m.Target)
	}
	out := &apipb.PowerResponse{Unknown: target.Fold(unknown), Guarded: ns.isGuarded(o)}
	open := make(map[string]*apipb.PowerResult, len(o.nodes))
	for _, n := range o.nodes {
		open[n.Name] = &apipb.PowerResult{Name: n.Name}
		out.Nodes = append(out.Nodes, open[n.Name])
	}
	if m.DryRun {
		return out, nil
	}
	wanted, stopWanting := withShareOfTime(ctx, 85)
	defer stopWanting()
	waiting, stopWaiting := withShareOfTime(ctx, 90) // The nodes that are skipped get their results in between.
	defer stopWaiting()
	results, err := ns.startPower(wanted, o, m.Confirmed)
	if err != nil {
		return nil, err
	}
	for len(open) > 0 && waiting.Err() == nil {
		select {
		case one := <-results:
			pb := outcomePB(one)
			open[pb.Name].Power, open[pb.Name].Error = pb.Power, pb.Error
			delete(open, pb.Name)
		case <-waiting.Done():
		}
	}
	for _, late := range open {
		late.Error = "its BMC has not finished yet, and the action continues in the background; " +
			"for the result, run: dominion audit list --action node.power.result"
	}
	return out, nil
}

// withShareOfTime returns a context that ends after so many percent of the time that ctx has left.
func withShareOfTime(ctx context.Context, percent time.Duration) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	share := time.Until(deadline) / 100 * percent
	return context.WithTimeoutCause(ctx, share, fmt.Errorf("timeout after %s", share.Round(time.Second)))
}

// powerEvery is the time between two messages of StreamPower.
const powerEvery = 500 * time.Millisecond

// StreamPower implements PowerServiceHandler.
func (ns *Service) StreamPower(
	ctx context.Context, r *apipb.StreamPowerRequest,
	stream *connect.ServerStream[apipb.StreamPowerResponse],
) error {
	names := r.Nodes
	if len(names) > provision.MaxNodes {
		return call.Errorf(call.Invalid, "a request may name at most %d nodes", provision.MaxNodes)
	}
	o, err := ns.admitPower(ctx, truncate.Line(target.Fold(names), 200), r.Action)
	if err != nil {
		return err
	}
	if o.nodes, err = nodesNamed(ctx, o.service, names); err != nil {
		return err
	}
	results, err := ns.startPower(ctx, o, r.Confirmed)
	if err != nil {
		return err
	}
	tick := time.NewTicker(powerEvery)
	defer tick.Stop()
	for news, left := new(apipb.StreamPowerResponse), len(o.nodes); ; {
		if err := stream.Send(news); err != nil || left == 0 {
			return err
		}
		news = new(apipb.StreamPowerResponse)
		for due := false; !due && left > 0; {
			select {
			case one := <-results:
				news.Nodes, left = append(news.Nodes, outcomePB(one)), left-1
			case <-tick.C:
				due = true
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// nodesNamed returns the nodes that have the names, each once.
func nodesNamed(ctx context.Context, s *provision.Service, names []string) ([]provision.Node, error) {
	all, _, err := s.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	missing := make(map[string]bool, len(names))
	for _, name := range names {
		missing[name] = true
	}
	nodes := slices.DeleteFunc(all, func(n provision.Node) bool {
		defer delete(missing, n.Name)
		return !missing[n.Name]
	})
	if i := slices.IndexFunc(names, func(name string) bool { return missing[name] }); i >= 0 {
		return nil, call.Errorf(call.NotFound, "no node has the name %.80q; nothing was switched", names[i])
	}
	return nodes, nil
}

func outcomePB(r provision.PowerResult) *apipb.PowerOutcome {
	pb := &apipb.PowerOutcome{Name: r.Node, Power: string(r.State), LeftOff: r.LeftOff}
	if r.Err != nil {
		pb.Error = r.Err.Error()
	}
	return pb
}
