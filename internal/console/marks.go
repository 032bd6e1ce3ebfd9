package console

import (
	"cmp"
	"context"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/input"
	"dominion/internal/label"
	"dominion/target"
)

// setLabel gives the form's machines a label. An empty value removes it.
func (c *Console) setLabel(ctx context.Context, r *request) (outcome, error) {
	key, value := strings.TrimSpace(r.PostForm.Get("key")), strings.TrimSpace(r.PostForm.Get("value"))
	change := &apipb.LabelChange{Machines: readPicked(r.PostForm), Remove: []string{key}}
	q := Question{c.commandLine("label", "remove", change.Machines, key), "remove the label " + key}
	if value != "" {
		change.Set, change.Remove = label.Set{key: value}, nil
		q = Question{c.commandLine("label", "set", change.Machines, key+"="+value), "set the label " + key}
	}
	if err := cmp.Or(label.CheckKey(key), c.conn.CanLabel(ctx)); err != nil {
		return outcome{}, err
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	ask := &apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{change}}
	resp, err := c.conn.Labels.SetLabels(ctx, connect.NewRequest(ask))
	if err != nil {
		return outcome{}, err
	}
	return q.report("The labels of %s have changed.", cmp.Or(target.Readable(resp.Msg.GetChanged()), "no machine")), nil
}

func (c *Console) beginMaintenance(ctx context.Context, r *request) (outcome, error) {
	machines, text, reason := readPicked(r.PostForm), r.PostForm.Get("for"), r.PostForm.Get("reason")
	length, err := input.Duration(text)
	if err := cmp.Or(err, c.conn.CanMaintain(ctx)); err != nil {
		return outcome{}, err
	}
	words := appendFlags([]string{"maintenance", machines}, "--for", text, "--reason", reason)
	q := Question{c.commandLine(words...), "keep changes and alerts from these machines, and drop their waiting orders"}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	ask := &apipb.BeginMaintenanceRequest{
		Machines: machines, LengthMs: uint64(max(length.Milliseconds(), 0)), Reason: reason,
	}
	resp, err := c.conn.Maintenance.BeginMaintenance(ctx, connect.NewRequest(ask))
	if err != nil {
		return outcome{}, err
	}
	if len(resp.Msg.GetUnreached()) > 0 {
		return q.report("The maintenance has begun, but an order may still run there. The overview names it."), nil
	}
	return q.report("The maintenance has begun."), nil
}

func (c *Console) endMaintenance(ctx context.Context, r *request) (outcome, error) {
	ask := &apipb.EndMaintenanceRequest{Machines: readPicked(r.PostForm)}
	q := Question{c.commandLine("maintenance", ask.Machines, "--end"), "end the maintenance of these machines"}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	_, err := c.conn.Maintenance.EndMaintenance(ctx, connect.NewRequest(ask))
	return q.report("The maintenance has ended."), err
}
