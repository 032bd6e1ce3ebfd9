package client

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/machine/where"
	"dominion/internal/work/mistake"
	"dominion/rollout"
)

// reportByDefault returns the context and the client for one order of a program that is no front end of Dominion. Its
// likely mistakes are refused. They become notices, and so do the machines that it leaves out.
func (c *Client) reportByDefault(ctx context.Context) (context.Context, *Client) {
	if mistake.IsHandled(ctx) {
		return ctx, c
	}

	reporting := *c
	if c.opt.OnResolve == nil {
		reporting.opt.OnResolve = c.conn.reportLeftOut
	}
	return mistake.WithCollector(ctx, &mistake.Collector{
		Warn:         func(text string) { c.conn.notify("likely mistake: %s", text) },
		Note:         func(text string) { c.conn.notify("%s", text) },
		IsForced:     c.opt.Force,
		HowToForce:   "set Options.Force",
		ListsInError: true,
	}), &reporting
}

// checkTarget warns of likely mistakes in a target and its exclusion.
func (c *Client) checkTarget(ctx context.Context, p plan) error {
	lookups := mistake.AskFleet(c.conn.Fleet, p.text)
	if p.live {
		lookups = mistake.AskTree(c.conn.Fleet, c.conn.Tree)
	}
	if _, err := mistake.CheckTarget(ctx, c.target, c.opt.Exclude, lookups...); err != nil {
		return err
	}

	spared := where.ListSparedNames(c.opt.Where)
	if len(spared) == 0 {
		return nil
	}
	_, err := mistake.CheckTarget(ctx, c.target, strings.Join(spared, ","), lookups...)
	return err
}

// checkStages warns of a size of stages that never applies.
func checkStages(ctx context.Context, rules rollout.Rules) {
	all := rollout.Share{Hundredths: 100 * 100}
	if slices.Contains(rules.Canary, all) && rules.Batch != (rollout.Share{}) {
		mistake.Report(ctx, "--canary ends with 100%, so no machine is left for --batch; omit the 100%")
	}
}
