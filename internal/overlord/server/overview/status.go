package overview

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/readrights"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
)

// APILevel tells clients which fields of their requests this overlord understands.
const APILevel = 5

// WithLevel adds APILevel to the answers of h. A client refuses an overlord that does not.
func WithLevel(h http.Handler) http.Handler {
	level := strconv.Itoa(APILevel)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(apipb.LevelHeader, level)
		h.ServeHTTP(w, r)
	})
}

// Status implements FleetServiceHandler.
func (r *Reporter) Status(ctx context.Context, req *apipb.StatusRequest) (*apipb.StatusResponse, error) {
	subs := len(r.Fleet.Subs())
	delegates := r.DelegatesByDefault(caller.Header(ctx))
	brief := &apipb.StatusResponse{
		Level: APILevel, DelegateViews: subs > 0, SubOverlords: uint64(subs),
		Name: r.Config.Name, Delegate: delegates,
		OneFleet: true, StrictOrders: true,
	}
	began := time.Now()
	if req.Brief {
		brief.Census = r.countMachines(ctx, req.Census, began)
		return brief, nil
	}

	r.Fleet.AwaitExpected(ctx)
	known, up := r.Fleet.Count()
	problem := cmp.Or(r.Storage.Problem(), r.Jobs.DiskProblem())
	pending, nodes, err := r.countInStore(ctx)
	if call.CodeOf(err) == call.Unavailable { // the store is down: status must report that, not fail
		problem, err = cmp.Or(problem, err.Error()), nil

		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, awayStoreWait) // The reads below would hang too.
		defer stop()
	}
	if err != nil {
		return nil, err
	}
	next, late := r.Certs.EndsPB()
	out := &apipb.StatusResponse{
		Name: r.Config.Name, Version: r.Config.Version, StartedAtMs: apipb.Millis(r.Started), TimeMs: apipb.Millis(time.Now()), Minions: uint64(known), Connected: uint64(up),
		PendingRequests: uint64(pending), LogId: r.Storage.LogID(), LogSize: uint64(r.Storage.LogSize()), AuditProblem: r.Storage.AuditProblem(),
		RunningJobs: uint64(r.Jobs.Table.Count()), RevocationNumber: r.Access.Revocations().Number(), RootKeyHere: r.Keys.Root != nil, StoreProblem: problem, StoreWarning: r.warnings(ctx), Pin: r.Keys.Pin(),
		Parent: r.Parent.Status(), RootHost: r.rootHostPB(), Delegate: delegates, Nodes: nodes,
		Level: APILevel, NextEnd: next, Ending: late, PolicyWarnings: r.Hosts.PolicyWarnings(), Notices: r.AllParts.ListNotices(),
	}
	out.StoreBytes = r.measureStore(ctx)
	out.Notices = append(out.Notices, r.Events.NoticesFromBelow(ctx)...)
	r.Fleet.AddRefusals(out)
	r.Fleet.AddPresence(out, r.ListExcused()...)
	if view := caller.ViewOf(ctx); !view.HasAll(policy.Facts) {
		out = readrights.NarrowStatus(r.Core, view, out)
		out.RunningJobs = r.Jobs.CountVisible(ctx)
	}
	proto.Merge(out, brief) // Every caller may know these.
	out.Hosts = r.Hosts.ListHosts()
	out.Notices = append(out.Notices, r.Jobs.Cleanups.ListNotices(ctx)...)
	if problem == "" { // A store that is down would delay the status that says so.
		out.Census = r.countMachines(ctx, req.Census, began)
	}
	return out, nil
}

// measureStore returns the size of the store, or 0 if the store does not tell it in time.
func (r *Reporter) measureStore(ctx context.Context) uint64 {
	ctx, stop := context.WithTimeout(ctx, sizeWait)
	defer stop()
	size, err := r.Storage.DB.Size(ctx)
	if err != nil {
		r.Log.Debug("cannot get the size of the store", "error", err)
	}
	return uint64(size)
}

// DelegatesByDefault reports whether a request's targets include the machines of sub-overlords by default. A flat fleet
// says no, which saves its clients a request.
func (r *Reporter) DelegatesByDefault(request http.Header) bool {
	if isFunc := request.Get(mapchoice.Header) == mapchoice.File; isFunc {
		return r.Config.Delegate
	}
	return len(r.Fleet.Subs()) > 0
}

// countMachines returns the census for a status, or nil. The status is open to callers who may list no machines: one
// with a single method, and every remote one during a hold. Their lists then fail with the reason, as after an error.
func (r *Reporter) countMachines(ctx context.Context, req *apipb.CensusRequest, began time.Time) *apipb.Census {
	if c := caller.From(ctx); req == nil || c.Limited() || r.Access.CheckNotLockedOut(c) != nil {
		return nil
	}

	ctx, stop := context.WithDeadline(ctx, began.Add(censusWait))
	defer stop()
	census, err := r.Routes.CountMachines(ctx, req)
	if err != nil {
		r.Log.Debug("cannot count the machines", "error", err)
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
func (r *Reporter) countInStore(ctx context.Context) (pending int, nodes *apipb.NodeCounts, err error) {
	wait := storeWait
	if r.Storage.DB.Away() > 0 {
		wait = awayStoreWait
	}
	reading, stop := context.WithTimeout(ctx, wait)
	defer stop()

	if pending, err = r.Storage.PendingCount(reading); err == nil {
		nodes, err = r.Nodes.Counts(reading)
	}
	if err != nil && reading.Err() != nil && ctx.Err() == nil {
		err = call.Errorf(call.Unavailable, "the store has not answered within %s; check the database", wait)
	}
	return pending, nodes, err
}

// rootHostPB tells status where the root's key is. It is empty if the key is on this host.
func (r *Reporter) rootHostPB() string {
	if r.Hosts.RootAway() != "" {
		return r.Hosts.RootAway()
	}
	if r.Parent != nil {
		return r.Parent.RootHost
	}
	return ""
}

// warnings lists the problems that will cause failures, such as overdue renewals or an unsafe store.
func (r *Reporter) warnings(ctx context.Context) string {
	all := []string{r.Hosts.Overdue(time.Now()), r.Access.UnlistedWarning(), r.Jobs.DiskWarning(), r.Storage.DB.Warning(ctx)}
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), "; ")
}
