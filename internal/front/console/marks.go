package console

import (
	"cmp"
	"context"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/front/admin"
	"dominion/internal/machine/label"
	"dominion/internal/text/input"
	"dominion/internal/work/maintenance"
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
	changed, _, err := admin.SetLabels(ctx, c.conn, ask)
	if err != nil {
		return outcome{}, err
	}
	return q.report("The labels of %s have changed.", cmp.Or(target.Readable(target.Fold(changed)), "no machine")), nil
}

func (c *Console) beginMaintenance(ctx context.Context, r *request) (outcome, error) {
	machines, text, reason := readPicked(r.PostForm), r.PostForm.Get("for"), r.PostForm.Get("reason")
	length, err := input.Duration(text)
	if err != nil {
		return outcome{}, err
	}
	words := appendFlags([]string{"maintenance", "set", machines}, "--for", text, "--reason", reason)
	q := Question{
		c.commandLine(words...),
		"block changes and silence alerts on these machines, and drop their waiting orders",
	}
	maintainer, names, err := c.confirmMaintenance(ctx, q, machines)
	if err != nil {
		return outcome{}, err
	}

	change, err := maintainer.Begin(ctx, names, time.Time{}, length, reason)
	if err != nil {
		return outcome{}, err
	}
	text = "The maintenance has begun."
	if len(change.Unreached) > 0 {
		text = "The maintenance has begun, but an order may still run there. The overview names it."
	}
	for _, row := range admin.DescribeStoppedSteps(change.Steps) {
		text += " It has stopped " + row[1] + "."
	}
	return q.reportMaintenance(text, change), nil
}

func (c *Console) endMaintenance(ctx context.Context, r *request) (outcome, error) {
	machines := readPicked(r.PostForm)
	q := Question{c.commandLine("maintenance", "remove", machines), "end the maintenance of these machines"}
	maintainer, names, err := c.confirmMaintenance(ctx, q, machines)
	if err != nil {
		return outcome{}, err
	}

	change, err := maintainer.End(ctx, maintenance.Ending{Machines: names})
	return q.reportMaintenance("The maintenance has ended.", change), err
}

// confirmMaintenance asks the operator, and then prepares a change to the maintenance of some folded machines.
func (c *Console) confirmMaintenance(
	ctx context.Context, q Question, machines string,
) (_ *admin.Maintainer, names []string, err error) {
	if err := c.conn.CanMaintain(ctx); err != nil {
		return nil, nil, err
	}
	if names, err = target.Expand(machines); err != nil {
		return nil, nil, err
	}
	if err := c.confirm(ctx, q); err != nil {
		return nil, nil, err
	}
	maintainer, err := admin.NewMaintainer(ctx, c.conn)
	return maintainer, names, err
}

func (q Question) reportMaintenance(text string, change admin.MaintenanceChange) outcome {
	if len(change.Notes) == 0 {
		return q.report("%s", text)
	}
	return q.report("%s This %s.", text, strings.Join(change.Notes, "; "))
}
