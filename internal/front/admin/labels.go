package admin

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/errkind"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// SetLabels changes labels, and warns of names that are not enrolled. It returns the machines whose labels have
// changed, and those names.
func SetLabels(
	ctx context.Context, conn *client.Conn, r *apipb.SetLabelsRequest,
) (changed, unknown []string, err error) {
	if err := conn.CanLabel(ctx); err != nil {
		return nil, nil, err
	}
	resp, err := conn.Labels.SetLabels(ctx, connect.NewRequest(r))
	if call.CodeOf(err) == call.Conflict { // A site keeps its labels, but this overlord's own are removed.
		noteSchedulesOfMachines(ctx, conn, listLabelled(r))
	}
	if err != nil {
		return nil, nil, err
	}

	changed, unknown, err = ReadLabelOutcome(ctx, conn, resp.Msg)
	if len(changed) > 0 {
		noteSchedulesOfMachines(ctx, conn, changed)
	}
	return changed, unknown, err
}

func listLabelled(r *apipb.SetLabelsRequest) (machines []string) {
	for _, c := range r.GetChanges() {
		some, _ := target.Unfold(c.GetMachines()) // The overlord has accepted them.
		machines = append(machines, some...)
	}
	return machines
}

// PreviewLabels asks what a change of labels would do. A released overlord has only a dry run, whose answer lacks the
// preview.
func PreviewLabels(
	ctx context.Context, conn *client.Conn, changes []*apipb.LabelChange,
) (*apipb.PreviewLabelsResponse, error) {
	if err := conn.CanLabel(ctx); err != nil {
		return nil, err
	}
	r := &apipb.SetLabelsRequest{Changes: changes, DryRun: true}
	resp, err := conn.Previews.PreviewSetLabels(ctx, connect.NewRequest(r))
	if err == nil {
		return resp.Msg, nil
	} else if !errkind.Is(err, errkind.NoService) {
		return nil, err
	}

	dry, err := conn.Labels.SetLabels(ctx, connect.NewRequest(r))
	if err != nil {
		return nil, err
	}
	return &apipb.PreviewLabelsResponse{Outcome: dry.Msg}, nil
}

// ReadLabelOutcome returns the changed machines and the unknown names of an answer, and warns of the unknown ones.
func ReadLabelOutcome(
	ctx context.Context, conn *client.Conn, m *apipb.SetLabelsResponse,
) (changed, unknown []string, err error) {
	changed, errChanged := target.Unfold(m.GetChanged())
	unknown, err = target.Unfold(m.GetUnknown())
	if err = cmp.Or(errChanged, err); err != nil {
		return nil, nil, err
	}
	if len(unknown) > 0 {
		noteUnenrolled(ctx, conn, m.GetUnknown())
	}
	mistake.Note(ctx, m.GetHints()...)
	return changed, unknown, nil
}

// ListLabels returns the labels of some machines, or of all if there are none. With inTree they include those that were
// set at sub-overlords.
func ListLabels(
	ctx context.Context, conn *client.Conn, machines []string, inTree bool,
) (docs []document.Label, _ *apipb.Coverage, _ error) {
	ask := &apipb.LabelsRequest{Machines: target.Fold(machines), Delegate: inTree}
	resp, err := conn.Labels.Labels(ctx, connect.NewRequest(ask))
	if err != nil {
		return nil, nil, err
	}
	for _, l := range resp.Msg.GetLabels() {
		docs = append(docs, document.Label{
			Key: l.Key, Value: l.Value, Count: l.Count, Machines: l.Machines, Sites: l.Sites,
		})
	}
	return docs, resp.Msg.GetCoverage(), nil
}
