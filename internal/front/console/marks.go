package console

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/admin"
	"dominion/internal/machine/label"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

// setLabel gives the form's machines a label. An empty value removes it.
func (c *Console) setLabel(ctx context.Context, r *request) (outcome, error) {
	key, value := strings.TrimSpace(r.PostForm.Get("key")), strings.TrimSpace(r.PostForm.Get("value"))
	change := &apipb.LabelChange{Machines: readPicked(r.PostForm), Remove: []string{key}}
	q := Question{Command: c.commandLine("label", "remove", change.Machines, key), Summary: "remove the label " + key}
	if value != "" {
		change.Set, change.Remove = label.Set{key: value}, nil
		q.Command = c.commandLine("label", "set", change.Machines, key+"="+value)
		q.Summary = "set the label " + key
	}
	if err := label.CheckKey(key); err != nil {
		return outcome{}, err
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	done, err := c.actor.ChangeLabels(ctx, &apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{change}})
	return q.reportLine(done.Line, err)
}

func (c *Console) beginMaintenance(ctx context.Context, r *request) (outcome, error) {
	machines, text, reason := readPicked(r.PostForm), r.PostForm.Get("for"), r.PostForm.Get("reason")
	length, err := input.DurationWithUnit(text)
	if err != nil {
		return outcome{}, call.Errorf(call.Invalid, "duration %q: %v", text, err)
	}
	words := appendFlags([]string{"maintenance", "set", machines}, "--for", text, "--reason", reason)
	q := Question{
		Command: c.commandLine(words...),
		Summary: fmt.Sprintf("put %s into maintenance for %s, which blocks changes, silences alerts and drops waiting "+
			"orders", target.Readable(machines), phrase.Duration(length)),
		IsFinal: true,
	}
	maintainer, names, err := c.confirmMaintenance(ctx, q, machines)
	if err != nil {
		return outcome{}, err
	}

	change, err := maintainer.Begin(ctx, names, time.Time{}, length, reason)
	return q.report(change.DescribeBegun(), err)
}

func (c *Console) endMaintenance(ctx context.Context, r *request) (outcome, error) {
	machines := readPicked(r.PostForm)
	q := Question{
		Command: c.commandLine("maintenance", "remove", machines),
		Summary: "end the maintenance of " + target.Readable(machines),
	}
	maintainer, names, err := c.confirmMaintenance(ctx, q, machines)
	if err != nil {
		return outcome{}, err
	}

	change, err := maintainer.End(ctx, maintenance.Ending{Machines: names})
	return q.report(change.DescribeEnded(c.actor.Fold), err)
}

// confirmMaintenance asks the operator, and then prepares a change to the maintenance of some folded machines.
func (c *Console) confirmMaintenance(
	ctx context.Context, q Question, machines string,
) (_ *admin.Maintainer, names []string, err error) {
	if names, err = target.Expand(machines); err != nil {
		return nil, nil, err
	}
	if err := c.confirm(ctx, q); err != nil {
		return nil, nil, err
	}
	maintainer, err := admin.NewMaintainer(ctx, c.conn)
	return maintainer, names, err
}
