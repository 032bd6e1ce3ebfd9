package overlord

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/readrights"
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

// fleetService is dominion.v1.FleetService, which three parts serve together.
type fleetService struct {
	fleetAPI
	*jobs.Manager
	*targets.Resolver
}

// fleetAPI serves the methods about the overlord and its machines.
type fleetAPI struct{ o *Overlord }

// apiLevel tells clients which fields of their requests this overlord understands. Level 2 adds Search.UntilMs,
// and level 3 PowerService, TreeService, labels, maintenance, the inventory, renames, moves and AccessService.
// Level 4 adds string functions, versions that match every release, and planned and overlapping maintenances.
// It also adds the census of StatusRequest, GroupService, and ephemeral machines.
// Level 5 adds lists of labels, groups and maintenances that cover the tree, and --healthy-for.
const apiLevel = 5

// Status implements FleetServiceHandler.
func (a fleetAPI) Status(ctx context.Context, r *connect.Request[apipb.StatusRequest]) (*connect.Response[apipb.StatusResponse], error) {
	o := a.o
	subs := len(o.Fleet.Subs())
	delegates := o.delegatesByDefault(r.Header())
	brief := &apipb.StatusResponse{
		Level: apiLevel, DelegateViews: o.Config.ShowsTreeByDefault(subs > 0), SubOverlords: uint64(subs),
		StrictOrders: o.Config.StrictOrders, Name: o.Config.Name, Delegate: delegates, OneFleet: o.Config.OneFleet,
	}
	began := time.Now()
	if r.Msg.Brief {
		brief.Census = o.countMachines(ctx, r.Msg.Census, began)
		return connect.NewResponse(brief), nil
	}
	known, up := o.Fleet.Count()
	problem := cmp.Or(o.Storage.Problem(), o.jobs.DiskProblem())
	pending, nodes, err := o.countInStore(ctx)
	if call.CodeOf(err) == call.Unavailable { // the store is down: status must report that, not fail
		problem, err = cmp.Or(problem, err.Error()), nil

		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, awayStoreWait) // The reads below would hang too.
		defer stop()
	}
	if err != nil {
		return nil, err
	}
	next, late := o.certs.EndsPB()
	out := &apipb.StatusResponse{
		Name: o.Config.Name, Version: o.Config.Version, StartedAtMs: apipb.Millis(o.Started), TimeMs: apipb.Millis(time.Now()), Minions: uint64(known), Connected: uint64(up),
		PendingRequests: uint64(pending), LogId: o.Storage.LogID(), LogSize: uint64(o.Storage.LogSize()), AuditProblem: o.Storage.AuditProblem(),
		RunningJobs: uint64(o.jobs.Table.Count()), RevocationNumber: o.access.Revocations().Number(), RootKeyHere: o.Keys.Root != nil, StoreProblem: problem, StoreWarning: o.warnings(ctx), Pin: o.Keys.Pin(),
		Parent: o.Parent.Status(), RootHost: o.rootHostPB(), Delegate: delegates, Nodes: nodes,
		Level: apiLevel, NextEnd: next, Ending: late, PolicyWarnings: o.hosts.PolicyWarnings(), Notices: o.AllParts.ListNotices(),
	}
	out.OneFleet = brief.OneFleet
	out.StoreBytes = o.measureStore(ctx)
	out.Notices = append(out.Notices, o.events.NoticesFromBelow(ctx)...)
	out.DelegateViews, out.SubOverlords, out.StrictOrders = brief.DelegateViews, brief.SubOverlords, brief.StrictOrders
	o.Fleet.AddRefusals(out)
	o.Fleet.AddPresence(out, o.ListExcused()...)
	if view := caller.ViewOf(ctx); !view.HasAll(policy.Facts) {
		out = readrights.NarrowStatus(o.Core, view, out)
		out.RunningJobs = o.jobs.CountVisible(ctx)
	}
	out.Hosts = o.hosts.ListHosts()
	out.Notices = append(out.Notices, o.jobs.Cleanups.ListNotices(ctx)...)
	if problem == "" { // A store that is down would delay the status that says so.
		out.Census = o.countMachines(ctx, r.Msg.Census, began)
	}
	return connect.NewResponse(out), nil
}

// measureStore returns the size of the store, or 0 if the store does not tell it in time.
func (o *Overlord) measureStore(ctx context.Context) uint64 {
	ctx, stop := context.WithTimeout(ctx, sizeWait)
	defer stop()
	size, err := o.Storage.DB.Size(ctx)
	if err != nil {
		o.Log.Debug("store not measured", "error", err)
	}
	return uint64(size)
}

func (o *Overlord) delegatesByDefault(request http.Header) bool {
	return o.Config.DelegatesByDefault(len(o.Fleet.Subs()) > 0, request.Get(mapchoice.Header) == mapchoice.File)
}

// countMachines returns the census for a status, or nil. The status is open to callers who may list no machines: one
// with a single method, and every remote one during a hold. Their lists then fail with the reason, as after an error.
func (o *Overlord) countMachines(ctx context.Context, r *apipb.CensusRequest, began time.Time) *apipb.Census {
	if c := caller.From(ctx); r == nil || c.Limited() || !c.Local && o.Storage.CheckNotHeld() != nil {
		return nil
	}

	ctx, stop := context.WithDeadline(ctx, began.Add(censusWait))
	defer stop()
	census, err := o.routes.CountMachines(ctx, r)
	if err != nil {
		o.Log.Debug("machines not counted", "error", err)
	}
	return census
}

// Status waits so long for a database that hangs. The command line gives up after 30 s.
const (
	storeWait     = 15 * time.Second
	awayStoreWait = time.Second // It applies once the outage is known.
	sizeWait      = 3 * time.Second
	censusWait    = 25 * time.Second
)

// countInStore returns the code Unavailable for a store that does not answer in time.
func (o *Overlord) countInStore(ctx context.Context) (pending int, nodes *apipb.NodeCounts, err error) {
	wait := storeWait
	if o.Storage.DB.Away() > 0 {
		wait = awayStoreWait
	}
	reading, stop := context.WithTimeout(ctx, wait)
	defer stop()

	if pending, err = o.Storage.PendingCount(reading); err == nil {
		nodes, err = o.nodes.Counts(reading)
	}
	if err != nil && reading.Err() != nil && ctx.Err() == nil {
		err = call.Errorf(call.Unavailable, "the store has not answered within %s; check the database", wait)
	}
	return pending, nodes, err
}

// Resolve implements FleetServiceHandler.
func (a fleetAPI) Resolve(ctx context.Context, r *connect.Request[apipb.ResolveRequest]) (*connect.Response[apipb.ResolveResponse], error) {
	resolve := a.o.resolveHere
	if r.Msg.Delegate {
		resolve = a.o.routes.ResolveByMap
	}
	out, err := resolve(mapchoice.With(ctx, r.Header().Get(mapchoice.Header)), r.Msg)
	if err != nil {
		return nil, err
	}
	if err := a.o.routes.AddOffline(ctx, r.Msg, out); err != nil {
		return nil, err
	}
	out.Maintenance = a.o.machines.DescribeForOrder(ctx, out.Names, r.Msg.Delegate)
	if call.CheckMethod(r.Msg.Method) == nil {
		out.Modules, _ = a.o.jobs.Methods.Modules(r.Msg.Method) // on an error the client calls Modules, which reports it
		out.Delegate = a.o.delegatesByDefault(r.Header())
	}
	return connect.NewResponse(out), nil
}

// resolveHere resolves a target among the machines that are directly below this overlord.
func (o *Overlord) resolveHere(ctx context.Context, m *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	q := targets.QueryOf(m)
	res, err := o.targets.Select(ctx, q, m.Limit)
	if err != nil {
		return nil, err
	}
	e, _, _ := o.targets.Parse(q) // Select has parsed it.
	out := res.Describe()
	out.Hints = o.routes.Hints(ctx, q.Target, e, res.Unknown)
	return o.targets.Respond(out, m.Limit)
}

// Minions implements FleetServiceHandler.
func (a fleetAPI) Minions(ctx context.Context, r *connect.Request[apipb.MinionsRequest]) (*connect.Response[apipb.MinionsResponse], error) {
	q := targets.QueryOf(r.Msg)
	q.Target = cmp.Or(q.Target, "*")
	res, err := a.o.targets.Select(ctx, q, 0)
	if err != nil {
		return nil, err
	}
	a.o.targets.OmitMembersBelow(q, &res)
	out := &apipb.MinionsResponse{Unknown: target.Fold(res.Unknown), Unjudged: target.Fold(res.Unjudged)}
	if r.Header().Get(frommemory.Header) != "" {
		for _, name := range res.Names {
			out.Minions = append(out.Minions, &apipb.Minion{Name: name, Overlord: a.o.Fleet.IsSub(name)})
		}
	} else if out.Minions, err = a.o.routes.Machines(ctx, res.Names, r.Msg.Facts, r.Msg.Certs); err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

// SetMinion implements FleetServiceHandler.
func (a fleetAPI) SetMinion(ctx context.Context, r *connect.Request[apipb.SetMinionRequest]) (*connect.Response[apipb.SetMinionResponse], error) {
	name, err := input.Name(r.Msg.Name)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if addr := r.Msg.DialAddress; addr != "" {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, call.Errorf(call.Invalid, "address %q is not host:port", addr)
		}
	}
	c, err := a.o.access.Admit(ctx, policy.MinionSet, name)
	if err != nil {
		return nil, err
	}
	atSite := a.o.Directory.Now().FindOwners(caller.ViewOf(ctx), []string{name})
	if err := atSite.Refuse("the address", owners.SpellWith("machines set", "address="+r.Msg.DialAddress)); err != nil {
		return nil, err
	}
	st, ok := a.o.Fleet.State(name)
	if !ok {
		return nil, call.Errorf(call.NotFound, "no machine %q; dominion machines lists them", name)
	}
	if st.Sub {
		return nil, call.Errorf(call.Invalid, "%q is a sub-overlord: it dials its parent, and is not dialled", name)
	}
	if err := a.o.Storage.SetDial(ctx, c, name, r.Msg.DialAddress); err != nil {
		return nil, err
	}
	if err := a.o.Fleet.SetDial(name, r.Msg.DialAddress); err != nil {
		return nil, err
	}
	a.o.sessions.dialer.Wake()
	return connect.NewResponse(&apipb.SetMinionResponse{}), nil
}

// Modules implements FleetServiceHandler.
func (a fleetAPI) Modules(_ context.Context, r *connect.Request[apipb.ModulesRequest]) (*connect.Response[apipb.ModulesResponse], error) {
	out, err := a.o.jobs.Methods.Modules(r.Msg.Name)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

// Ping implements FleetServiceHandler.
func (a fleetAPI) Ping(ctx context.Context, r *connect.Request[apipb.PingRequest], out *connect.ServerStream[apipb.PingEvent]) error {
	res, err := a.o.targets.Select(ctx, targets.QueryOf(r.Msg), r.Msg.Limit)
	if err != nil {
		return err
	}
	below := a.o.targets.OmitMembersBelow(targets.QueryOf(r.Msg), &res)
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
			why := cmp.Or(a.o.routes.Hint(ctx, n), "no machine of that name is enrolled")
			pongs[i] = sessiontable.NewPong(n, call.UnknownName, why, 0)
		}
		if err := send(pongs); err != nil {
			return err
		}
	}
	timeout := cmp.Or(time.Duration(r.Msg.TimeoutMs)*time.Millisecond, sessiontable.DefaultPing)
	if err := a.o.Fleet.Ping(ctx, a.o.CallID.Add(1), res.Names, timeout, send); err != nil {
		return err
	}
	return out.Send(&apipb.PingEvent{Closed: jobs.CountsPB(counts), Hints: routes.NameMachinesBelow(below)})
}

// rootHostPB tells status where the root's key is. It is empty if the key is on this host.
func (o *Overlord) rootHostPB() string {
	if o.hosts.RootAway() != "" {
		return o.hosts.RootAway()
	}
	if o.Parent != nil {
		return o.Parent.RootHost
	}
	return ""
}

// warnings lists the problems that will cause failures, such as overdue renewals or an unsafe store.
func (o *Overlord) warnings(ctx context.Context) string {
	all := []string{o.hosts.Overdue(time.Now()), o.access.UnlistedWarning(), o.jobs.DiskWarning(), o.Storage.DB.Warning(ctx)}
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), "; ")
}
