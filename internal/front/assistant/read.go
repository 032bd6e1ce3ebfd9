package assistant

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/trust/roster"
	"dominion/module"
	"dominion/target"
)

const readHelp = `Calls a read-only method on machines now, such as disk.usage, service.status or log.journal. It needs no
approval. Identical results are shown once, failures first. If machines are slow, the response has the results so far;
get the rest with the "job" tool.`

type readArguments struct {
	Selection
	Method string         `json:"method" jsonschema:"a method whose tool is read; see the tool methods"`
	Args   map[string]any `json:"args,omitempty" jsonschema:"the method's arguments"`
}

func callReadOnly(ctx context.Context, c *session, in readArguments) (any, error) {
	const patience = 20 * time.Second
	schema, err := c.findMethod(in.Method)
	if err != nil {
		return nil, err
	}
	if !isReadable(schema) || c.access.findUse(in.Method) != "read" {
		return nil, c.refuseRead(schema)
	}

	options := client.Options{Approval: client.AskNobody}
	if limit, _ := time.ParseDuration(schema.Timeout); limit == 0 { // No tool could cancel a method that never finishes.
		options.Timeout = client.DefaultTimeout
	}
	o, err := c.prepareCall(ctx, in.Selection, in.Method, in.Args, options)
	if err != nil {
		return nil, err
	}
	if err := c.checkNoApproval(ctx, o); err != nil {
		return nil, err
	}

	out, err := c.newSender().Send(ctx, o.request)
	if err != nil {
		return nil, err
	}
	defer out.Job.Close()
	if err := order.AwaitAccepted(out.Job, func(client.Event) error { return nil }); err != nil {
		return nil, err
	}
	return showJob(ctx, c, jobArguments{ID: out.Job.ID.String(), Wait: int(patience.Seconds())})
}

func (c *session) refuseRead(m module.Schema) error {
	why := "is not permitted for " + c.access.Operator
	switch {
	case m.Effect != module.Read:
		why = "can change a machine"
	case slices.Contains(outbound, m.Name):
		why = "can send data out of the fleet"
	case !isReadable(m):
		why = "is not offered to assistants"
	case c.access.findUse(m.Name) == "propose":
		why = "may not be called without an approval"
	}

	err := call.Errorf(call.Denied, "%s %s", m.Name, why)
	if c.access.findUse(m.Name) == "propose" {
		return advise(err, "Use the \"propose\" tool, so that a person can approve it.")
	}
	return err
}

// checkNoApproval explains a call that the roster allows only with an approval, because of its machines or arguments.
func (c *session) checkNoApproval(ctx context.Context, o *preparedOrder) error {
	if !c.access.hasRoster {
		return nil
	}
	question := &apipb.CheckPolicyRequest{Target: target.Fold(o.names), Method: o.request.Method, Args: o.args}
	check, err := order.CheckCall(ctx, c.conn, question)
	if err != nil {
		return err
	}

	for _, v := range check.Verdicts {
		if v.Answer == roster.AnswerApproval {
			return advise(call.Errorf(call.Denied, "%.300s: %s", v.Machines, v.Reason),
				"Omit the machines or arguments that need an approval, or use the \"propose\" tool.")
		}
	}
	return nil
}
