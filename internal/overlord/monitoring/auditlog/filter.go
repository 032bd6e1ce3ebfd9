package auditlog

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/text/input"
)

// actions has the actions of the records that this release writes.
const actions = `
	admission.confirmed audit.pruned audit.redact cert.adopt cert.reject cert.revoke cleanup.done cleanup.missing
	closed cluster.export cluster.import cluster.key.rotate cluster.key.show cluster.raise cluster.set cluster.sync
	conflict delegation denied enrolled events.close func.call func.denied func.lost func.result groups.delete
	groups.set job.cancel job.no-turn job.pause job.resume jobs.pruned labels.set login maintenance.begin
	maintenance.end maintenance.plan map.build map.confirm marks.drop minion.release minion.retire minion.return
	minion.set node.add node.approve node.boot node.claim node.create node.delete node.failed node.file node.hold
	node.installed node.join node.power node.power.result node.replace node.result node.script node.set operator.add
	operator.admit order overlord.alerts overlord.backup overlord.join overlord.move parent.copy parent.limits
	parent.refusal parent.rules policy.changed policy.removed recovery recovery.amended relayed renamed renewed
	request request.approved request.ended request.rejected restore.confirmed restore.kept restore.lost
	restore.resumed restore.revoked restore.withdrawn restored results results.dropped results.late revocations
	revoked roster.draft roster.forget roster.set rules.set schedule.end schedule.pause schedule.redact
	schedule.repeated schedule.results schedule.resume schedule.returned schedule.run schedule.set schedule.withdrawn
	token.create token.revoke vetoed`

// actorKinds has the words before the slash of an actor.
const actorKinds = "operator local minion overlord node address token autosign"

// checkFilter refuses an action or an actor that no record can have. A value that the log has is always valid, since
// another release may have written it.
func (a *Service) checkFilter(ctx context.Context, m *apipb.AuditListRequest) error {
	known := strings.Fields(actions)
	if m.Action != "" && !slices.Contains(known, m.Action) {
		advice := "the actions are " + strings.Join(known, ", ")
		if near := input.Nearest(m.Action, known); len(near) > 0 {
			advice = "did you mean " + strings.Join(near, " or ") + "?"
		}
		refusal := call.Errorf(call.Invalid, "unknown action %.60q; %s", m.Action, advice)
		if err := a.requireRecord(ctx, &apipb.AuditListRequest{Action: m.Action}, refusal); err != nil {
			return err
		}
	}

	kinds := strings.Fields(actorKinds)
	kind, name, _ := strings.Cut(m.Actor, "/")
	isWellFormed := slices.Contains(kinds, kind) && name != ""
	if m.Actor == "" || isWellFormed {
		return nil
	}
	refusal := call.Errorf(call.Invalid, "invalid actor %.60q; expected KIND/NAME, such as operator/alice; the kinds "+
		"are %s", m.Actor, strings.Join(kinds, ", "))
	return a.requireRecord(ctx, &apipb.AuditListRequest{Actor: m.Actor}, refusal)
}

// requireRecord returns refusal unless a record matches m.
func (a *Service) requireRecord(ctx context.Context, m *apipb.AuditListRequest, refusal error) error {
	for row, err := range a.Storage.DB.LogRowsBackwards(ctx, a.Storage.LogSize()) {
		if err != nil {
			return err
		}
		if rec, err := audit.Decode(row.Leaf); err == nil && matchesFilter(rec, m) {
			return nil
		}
	}
	return refusal
}
