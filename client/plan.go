package client

import (
	"context"
	"encoding/json"

	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/internal/work/mistake/calls"
	"dominion/internal/work/printed"
	"dominion/internal/work/steps"
	"dominion/module"
)

// Plan is an order that is checked and resolved, and not yet signed. A program can show it, and then send it.
type Plan struct {
	// Resolved has the machines. Send signs the order for exactly those.
	Resolved
	// Schema is that of the method. For steps, it has the gravest effect among them.
	Schema module.Schema
	// Args is the JSON object that is signed.
	Args json.RawMessage
	// Mistakes has the likely mistakes. Send refuses a change that has some, unless Options.Force is set.
	Mistakes []string
	// Rollout has the stages that the order would have now. It is nil unless Rules.OnePer or Rules.NotAfter is set.
	Rollout *Rollout

	client  *Client
	refusal error // refusal is nil unless the mistakes stop the order.
}

// NeedsConfirmation reports whether Send needs Options.Confirmed or Options.Confirm.
func (p *Plan) NeedsConfirmation() bool {
	return len(p.Names) > 0 && p.Guards(p.Schema.Effect) && !p.client.isBounded(p.Schema.Name, p.Args, p.Names)
}

// Refusal returns the error with which Send refuses the order for its likely mistakes, or nil.
func (p *Plan) Refusal() error { return p.refusal }

// Prepare is the first half of Call: it checks the arguments, resolves the target and looks for likely mistakes. It
// signs and sends nothing.
func (c *Client) Prepare(ctx context.Context, method string, args any) (*Plan, error) {
	raw, err := encodeArgs(args)
	if err != nil {
		return nil, err
	}
	schema, err := c.conn.Schema(ctx, method)
	if err != nil {
		return nil, err
	}
	if raw, err = c.conn.plainArgs(ctx, method, raw); err != nil {
		return nil, err // It names the method.
	}
	if method == steps.MethodReboot && c.opt.Rollout.On() { // Otherwise all machines would go down together.
		raw = callargs.Imply(raw, "wait")
	}
	schema, judged, passesMaintenance, err := c.conn.describeCall(ctx, schema, raw)
	if err != nil {
		return nil, err
	}

	ctx, c = c.reportByDefault(ctx)
	if c, err = c.withReach(ctx); err != nil {
		return nil, err
	}
	if passesMaintenance {
		passing := *c
		passing.opt.DuringMaintenance = true
		c = &passing
	}
	p := &Plan{Schema: schema, Args: raw, client: c}
	p.Resolved, err = c.resolveCall(ctx, judged, steps.Step{Call: method, With: raw})
	c.conn.dropPrefetched()
	if err != nil {
		return nil, err
	}
	if len(p.Names) == 0 {
		return p, nil
	}

	if err := c.checkStepConditions(ctx, method, raw, p.Names); err != nil {
		return nil, err
	}
	if err := checkManifests(method, raw, p.Names); err != nil {
		return nil, err
	}
	calls.Report(ctx, method, raw)
	if c.opt.Rollout.On() && p.changesMachines() {
		calls.ReportStaged(ctx, method, raw)
	}
	if c.opt.Rollout.HasLimits() {
		if p.Rollout, err = c.conn.previewStages(ctx, c.opt.Rollout, p.Names); err != nil {
			return nil, err
		}
	}
	p.Mistakes = mistake.List(ctx)
	if p.changesMachines() { // A read and a dry run show the operator what the mistake does.
		p.refusal = mistake.Refuse(ctx)
	}
	return p, nil
}

func (p *Plan) changesMachines() bool {
	var fields struct {
		IsDryRun bool `json:"dry_run"`
	}
	_ = json.Unmarshal(p.Args, &fields) // A site's module may give the field another type.
	return p.Schema.Effect != module.Read && !fields.IsDryRun
}

// Send is the second half of Call: it has the order confirmed, signed and approved, and sends it. Each use gives a new
// order.
func (p *Plan) Send(ctx context.Context) (*Job, error) {
	c := p.client
	job := newJob(c.conn, p.Names, p.unreached())
	job.UsesGroups, job.live, job.Conflicts, job.Silent = p.UsesGroups, c.opt.Stream, p.Conflicts, p.Silent
	job.Maintenance, job.Offline = p.Maintenance, p.Offline
	job.isCommand = printed.IsCommand(p.Schema.Name)
	if len(p.Names) == 0 {
		job.first = c.unreachableEvents(p.Resolved)
		job.counts.Unreachable = len(job.Unknown)
		clear(job.awaited)
		return job, nil
	}

	if p.refusal != nil {
		return nil, p.refusal
	}
	if p.rerun != nil && p.changesMachines() {
		if err := c.conn.Recheck(ctx, p.rerun, c.opt.Rollout); err != nil {
			return nil, err
		}
	}
	r := p.Resolved
	r.continues = p.findContinued()
	return c.startJob(ctx, job, p.Schema, p.Args, r)
}

// findContinued returns the id of the job whose change the order repeats, or "".
func (p *Plan) findContinued() string {
	opt := &p.client.opt
	switch {
	case !p.changesMachines(), opt.IsOtherWork:
		return ""
	case !opt.Continues.IsZero():
		return opt.Continues.String()
	case p.rerun != nil && p.rerun.Job.Method == p.Schema.Name:
		return p.rerun.Job.ID.String()
	}
	return ""
}
