// Package readrights keeps from each operator what the policy does not let her read. Every route of the API has a
// decision in one table. A route without one answers only those who may read everything.
package readrights

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/stream"
)

// decisions says what a caller with a limited view needs for each route.
var decisions = []struct {
	ofAll  policy.Reading // She must be allowed to read it of all machines.
	rights string         // Or she must have one of these rights, which are for the whole fleet.
	routes string
}{
	// These tell nothing of machines, or only of her own work.
	{routes: `EnrolService/Request SignOnService/Provider SignOnService/SignOn AdminService/RenewOperator
		AuditService/Head ProofService/ProveRecord WatcherService/Heartbeat FleetService/Call FleetService/RollOut
		FleetService/Steer FleetService/Cancel MaintenanceService/BeginMaintenance MaintenanceService/EndMaintenance
		AccessService/ShowPolicy FleetService/AwaitChange FleetService/AwaitSettled ` +
		serving.PathFiles + " " + stream.Path},
	// Their handlers work within caller.ViewOf, or narrowAnswer cuts their answers to it.
	{routes: `FleetService/Status FleetService/Resolve FleetService/Minions FleetService/Modules FleetService/Ping
		FleetService/Watch FleetService/Jobs FleetService/Groups HistoryService/LateResults MapService/Map
		HistoryService/ReadOutput HistoryService/Recheck PreviewService/PreviewStages
		TreeService/Summary TreeService/Resolve TreeService/Minions TreeService/Ping InventoryService/Inventory
		InventoryService/Changes EventService/Events RuleService/Rules LabelService/Labels AccessService/CheckPolicy
		MaintenanceService/ListMaintenance ScheduleService/ListSchedules ScheduleService/SetSchedule
		ScheduleService/StopSchedule ScheduleControlService/PauseSchedule ScheduleControlService/ResumeSchedule
		ScheduleControlService/PreviewRename OwnerService/FindOwners HealthService/ProbeServices
		HealthService/ShowReadRights`},
	{routes: `CleanupService/ListRunningSteps CleanupService/CloseEvents`},
	// Their handlers ask for the right of the change, leave no record of a denial, and work within caller.ViewOf.
	{routes: `PreviewService/PreviewSetGroup PreviewService/PreviewDeleteGroup PreviewService/PreviewSetLabels
		PreviewService/PreviewSetRules PreviewService/PreviewSetSchedule PreviewService/PreviewStopSchedule
		PreviewService/PreviewSetDestination PreviewService/PreviewRemoveDestination PreviewService/PreviewPolicy`},

	// The roster itself says who is concerned. Its people read all of it.
	{routes: `RosterService/ RosterPreviewService/PreviewRoster`},
	{ofAll: policy.Everything, routes: `AuditService/List AuditService/Verify AuditService/Recover
		RecoveryService/Recover BackupService/RecordBackup`},
	{ofAll: policy.Facts, routes: `/metrics NodeService/Nodes NodeControlService/Boots ClusterService/Show
		ClusterService/Instances`},
	{policy.Facts, "cert.sign cert.reject cert.revoke", "AdminService/Certs"},
	{policy.Facts, "token.create token.revoke", "AdminService/Tokens"},
	{policy.Facts, "operator.add cert.revoke", "AdminService/Operators"},
	{policy.Facts, "overlord.alerts", "AlertService/Destinations"},

	// Their handlers ask for the right too, but some would first tell whether a name exists.
	{0, "cert.sign operator.add", "AdminService/SignCert"},
	{0, "cert.reject", "AdminService/RejectCert"},
	{0, "cert.revoke", "AdminService/RevokeCert RemovalService/RemoveMachines"},
	{0, "token.create", "AdminService/CreateToken"},
	{0, "token.revoke", "AdminService/RevokeToken"},
	{0, "operator.add", "AdminService/AddOperator AccessService/Readmit"},
	{0, "minion.set", "FleetService/SetMinion"},
	{0, "groups.set", "FleetService/SetGroup GroupService/SetGroups LabelService/SetLabels"},
	{0, "groups.delete", "FleetService/DeleteGroup"},
	{0, "map.build", "MapService/Build MapService/ConfirmName"},
	{0, "rules.set", "RuleService/SetRules"},
	{0, "overlord.alerts", "AlertService/SetDestination AlertService/RemoveDestination AlertService/TestDestination"},
	{0, "overlord.move", "MoveService/AnnounceAddress"},
	{0, "audit.redact", "HistoryService/Redact ScheduleControlService/RedactSchedule"},
	{0, "cluster.set", `ClusterService/SetMaster ClusterService/SetCandidates ClusterService/SetNode
		ClusterService/RemoveNode ClusterService/AddInstance ClusterService/SetInstance ClusterService/RemoveInstance`},
	{0, "cluster.import", "ClusterService/Import"},
	{0, "cluster.export", "ClusterService/Export"},
	{0, "cluster.key.show", "ClusterService/ShowKey"},
	{0, "cluster.key.rotate", "ClusterService/RotateKey"},
	{0, "node.add", "NodeService/AddNode"},
	{0, "node.set", "NodeService/SetNodes"},
	{0, "node.approve", "NodeService/ApproveNodes"},
	{0, "node.delete", "NodeService/DeleteNodes"},
	{0, "node.replace", "NodeService/ReplaceNode"},
	{0, "node.import", "NodeControlService/ImportNodes"},
	{0, "node.power", "NodeControlService/Power PowerService/StreamPower"},
}

// FindDecision returns what the route of a path needs, and whether the table has that route.
func FindDecision(path string) (ofAll policy.Reading, rights []string, decided bool) {
	path = strings.TrimPrefix(path, "/dominion.v1.")
	for _, d := range decisions {
		for route := range strings.FieldsSeq(d.routes) {
			if path == route || strings.HasSuffix(route, "/") && strings.HasPrefix(path, route) {
				return d.ofAll, strings.Fields(d.rights), true
			}
		}
	}
	return policy.Everything, nil, false
}

// Guard applies the table. It is also a connect.Interceptor, which narrows the answers.
type Guard struct{ Access *access.Control }

// Handler refuses the routes that the caller may not use. It belongs behind the authentication of operators.
func (g Guard) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := g.admit(r.Context(), r.URL.Path); err != nil {
			serving.RefuseRequest(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (g Guard) admit(ctx context.Context, path string) error {
	view := caller.ViewOf(ctx)
	if view == nil {
		return nil
	}
	findsMachines := slices.Contains([]string{"Resolve", "Ping", "Minions"}, path[strings.LastIndex(path, "/")+1:])
	if why := g.Access.Policy().WhyAllIsDenied(); why != "" && findsMachines {
		return call.Errorf(call.Denied, "%s", why) // Otherwise every machine would seem not to exist.
	}

	ofAll, rights, _ := FindDecision(path)
	switch {
	case ofAll == 0 && len(rights) == 0, ofAll != 0 && view.HasAll(ofAll),
		slices.ContainsFunc(rights, func(right string) bool { return g.Access.Allows(caller.From(ctx), right) }):
		return nil
	case ofAll == 0:
		return g.Access.Deny(ctx, rights[0], path)
	}
	return caller.ErrUnreadable(ctx, ofAll, "all machines")
}

// WrapUnary implements connect.Interceptor.
func (Guard) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := next(ctx, req)
		if view := caller.ViewOf(ctx); err == nil && view != nil {
			narrowAnswer(view, resp.Any())
		}
		return resp, err
	}
}

// WrapStreamingHandler implements connect.Interceptor. A stream ends when its caller loses the right.
func (g Guard) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		path := conn.Spec().Procedure
		if ofAll, _, _ := FindDecision(path); ofAll != 0 {
			conn = guardedStream{conn, func() error { return g.admit(ctx, path) }}
		}
		return next(ctx, conn)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (Guard) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type guardedStream struct {
	connect.StreamingHandlerConn
	admit func() error
}

// Send implements connect.StreamingHandlerConn.
func (s guardedStream) Send(msg any) error {
	if err := s.admit(); err != nil {
		return err
	}
	return s.StreamingHandlerConn.Send(msg)
}
