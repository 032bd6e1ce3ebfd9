package overview

import (
	"cmp"
	"context"
	"net"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/input"
	"dominion/internal/text/owners"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/frommemory"
	"dominion/internal/wire/mapchoice"
	"dominion/target"
)

// Resolve implements FleetServiceHandler.
func (a *API) Resolve(ctx context.Context, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	a.Fleet.AwaitExpected(ctx)
	resolve := a.resolveHere
	if r.Delegate {
		a.Routes.AwaitFirstLists(ctx)
		resolve = a.Routes.ResolveByMap
	}
	out, err := resolve(mapchoice.With(ctx, caller.Header(ctx).Get(mapchoice.Header)), r)
	if err != nil {
		return nil, err
	}
	a.Targets.OmitDeniedHosts(ctx, r, out)
	if err := a.Routes.AddOffline(ctx, r, out); err != nil {
		return nil, err
	}
	out.Maintenance = a.Maintenance.DescribeForOrder(ctx, out.Names, r.Delegate)
	if call.CheckMethod(r.Method) == nil {
		out.Modules, _ = a.Jobs.Methods.Modules(r.Method) // on an error the client calls Modules, which reports it
		out.Delegate = a.Reporter.DelegatesByDefault(caller.Header(ctx))
		a.Jobs.AddWaiting(ctx, r.Method, out)
	}
	return out, nil
}

// resolveHere resolves a target among the machines that are directly below this overlord.
func (a *API) resolveHere(ctx context.Context, m *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	q := targets.QueryOf(m)
	res, err := a.Targets.Select(ctx, q, m.Limit)
	if err != nil {
		return nil, err
	}
	e, _, _ := a.Targets.Parse(q) // Select has parsed it.
	out := res.Describe()
	out.Hints = a.Routes.Hints(ctx, q.Target, e, res.Unknown)
	return a.Targets.Respond(out, m.Limit)
}

// Minions implements FleetServiceHandler.
func (a *API) Minions(ctx context.Context, r *apipb.MinionsRequest) (*apipb.MinionsResponse, error) {
	q := targets.QueryOf(r)
	q.Target = cmp.Or(q.Target, "*")
	res, err := a.Targets.Select(ctx, q, 0)
	if err != nil {
		return nil, err
	}
	a.Targets.OmitMembersBelow(q, &res)
	out := &apipb.MinionsResponse{Unknown: target.Fold(res.Unknown), Unjudged: target.Fold(res.Unjudged)}
	if caller.Header(ctx).Get(frommemory.Header) != "" {
		for _, name := range res.Names {
			out.Minions = append(out.Minions, &apipb.Minion{Name: name, Overlord: a.Fleet.IsSub(name)})
		}
		return out, nil
	}

	if out.Minions, err = a.Routes.Machines(ctx, res.Names, r.Facts, r.Certs); err != nil {
		return nil, err
	}
	for _, m := range out.Minions {
		a.Routes.AddMarksFromHere(m)
	}
	return out, nil
}

// SetMinion implements FleetServiceHandler.
func (a *API) SetMinion(ctx context.Context, r *apipb.SetMinionRequest) (*apipb.SetMinionResponse, error) {
	name, err := input.Name(r.Name)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if addr := r.DialAddress; addr != "" {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, call.Errorf(call.Invalid, "%q is not a valid address; expected host:port", addr)
		}
	}
	c, err := a.Access.Admit(ctx, policy.MinionSet, name)
	if err != nil {
		return nil, err
	}
	atSite := a.Directory.Now().FindOwners(caller.ViewOf(ctx), []string{name})
	if err := atSite.Refuse("the address", owners.SpellWith("machines set", "address="+r.DialAddress)); err != nil {
		return nil, err
	}
	st, ok := a.Fleet.State(name)
	if !ok {
		return nil, call.Errorf(call.NotFound, "machine %q not found; list machines with: dominion machines", name)
	}
	if st.Sub {
		return nil, call.Errorf(call.Invalid, "cannot set an address for %q: it is a sub-overlord, which always "+
			"connects to its parent", name)
	}
	if err := a.Storage.SetDial(ctx, c, name, r.DialAddress); err != nil {
		return nil, err
	}
	if err := a.Fleet.SetDial(name, r.DialAddress); err != nil {
		return nil, err
	}
	a.WakeDialer()
	return &apipb.SetMinionResponse{}, nil
}

// Modules implements FleetServiceHandler.
func (a *API) Modules(_ context.Context, r *apipb.ModulesRequest) (*apipb.ModulesResponse, error) {
	out, err := a.Jobs.Methods.Modules(r.Name)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// Ping implements FleetServiceHandler.
func (a *API) Ping(ctx context.Context, r *apipb.PingRequest, out *connect.ServerStream[apipb.PingEvent]) error {
	a.Fleet.AwaitExpected(ctx)
	res, err := a.Targets.Select(ctx, targets.QueryOf(r), r.Limit)
	if err != nil {
		return err
	}
	below := a.Targets.OmitMembersBelow(targets.QueryOf(r), &res)
	counts := call.Counts{Targeted: len(res.Names) + len(res.Unknown)}
	send := func(pongs []*apipb.Pong) error {
		for _, p := range pongs {
			counts.Add(call.Status(p.Status), 1)
		}
		return out.Send(&apipb.PingEvent{Pongs: pongs})
	}
	if len(res.Unknown) > 0 {
		pongs := make([]*apipb.Pong, len(res.Unknown))
		for i, n := range res.Unknown {
			why := cmp.Or(a.Routes.Hint(ctx, n), "no machine of that name is enrolled")
			pongs[i] = sessiontable.NewPong(n, call.UnknownName, why, 0)
		}
		if err := send(pongs); err != nil {
			return err
		}
	}
	timeout := cmp.Or(time.Duration(r.TimeoutMs)*time.Millisecond, sessiontable.DefaultPing)
	if err := a.Fleet.Ping(ctx, a.CallID.Add(1), res.Names, timeout, send); err != nil {
		return err
	}
	return out.Send(&apipb.PingEvent{Closed: jobs.CountsPB(counts), Hints: routes.NameMachinesBelow(below)})
}
