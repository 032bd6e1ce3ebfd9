package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// LabelsChanged is the result of ChangeLabels.
type LabelsChanged struct {
	// Line sums the change up.
	Line string
	// Changed has the machines whose labels change, and Unknown the names that are not enrolled.
	Changed, Unknown []string
	// Differences is nil unless the overlord has previewed the change.
	Differences *apipb.Preview
}

// ChangeLabels changes labels, or previews that if r asks for a dry run.
func (a Actor) ChangeLabels(ctx context.Context, r *apipb.SetLabelsRequest) (out LabelsChanged, err error) {
	verb := "changed"
	if r.DryRun {
		verb = "would change"
		out, err = previewLabelChange(ctx, a.Conn, r.Changes)
	} else {
		out.Changed, out.Unknown, err = SetLabels(ctx, a.Conn, r)
	}

	out.Line = "no label changed"
	if n := len(out.Changed); n > 0 {
		out.Line = fmt.Sprintf("%s the labels of %s: %s", verb, phrase.Plural(n, "machine"), a.Fold(out.Changed))
	}
	return out, err
}

func previewLabelChange(
	ctx context.Context, conn *client.Conn, changes []*apipb.LabelChange,
) (out LabelsChanged, err error) {
	answer, err := conn.Previews.PreviewSetLabels(ctx, &apipb.SetLabelsRequest{Changes: changes, DryRun: true})
	if err != nil {
		return out, err
	}

	out.Differences = answer.GetPreview()
	out.Changed, out.Unknown, err = ReadLabelOutcome(ctx, conn, answer.GetOutcome())
	if len(out.Changed) > 0 {
		notePossiblyOutdated(ctx, conn, listLabelWords(ctx, conn, changes)...)
	}
	return out, err
}

// listLabelWords returns the words by which a target can depend on changed labels: their fields, and the dynamic groups
// with such a field.
func listLabelWords(ctx context.Context, conn *client.Conn, changes []*apipb.LabelChange) []string {
	var fields []string
	for _, c := range changes {
		for _, key := range slices.AppendSeq(slices.Clone(c.GetRemove()), maps.Keys(c.GetSet())) {
			fields = append(fields, "labels."+key)
		}
	}
	fields = nameset.Sort(fields)

	resp, err := conn.Fleet.Groups(ctx, new(apipb.GroupsRequest))
	if err != nil { // The right to label needs no right to read groups.
		return fields
	}
	var groups []string
	for _, g := range resp.GetGroups() {
		if slices.ContainsFunc(fields, func(field string) bool { return hasWord(g.GetWhere(), field) }) {
			groups = append(groups, g.GetName())
		}
	}
	return append(fields, groups...)
}

// SetLabels changes labels, and warns of names that are not enrolled. It returns the machines whose labels have
// changed, and those names.
func SetLabels(
	ctx context.Context, conn *client.Conn, r *apipb.SetLabelsRequest,
) (changed, unknown []string, err error) {
	resp, err := conn.Labels.SetLabels(ctx, r)
	if call.CodeOf(err) == call.Conflict { // A site keeps its labels, but this overlord's own are removed.
		noteSchedulesOfMachines(ctx, conn, listLabelled(r))
	}
	if err != nil {
		return nil, nil, err
	}

	changed, unknown, err = ReadLabelOutcome(ctx, conn, resp)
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
	resp, err := conn.Labels.Labels(ctx, ask)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range resp.GetLabels() {
		docs = append(docs, document.Label{
			Key: l.Key, Value: l.Value, Count: l.Count, Machines: l.Machines, Sites: l.Sites,
		})
	}
	return docs, resp.GetCoverage(), nil
}
