package client

import (
	"context"

	"dominion/api/apipb"
	"dominion/internal/machine/where"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake/conditions"
	"dominion/internal/work/steps"
	"dominion/target"
)

// checkWhere reports the likely mistakes in Options.Where, and returns the overlord's other hints.
func (c *Client) checkWhere(ctx context.Context, answer *apipb.ResolveResponse) (hints []string) {
	conditions.Checker{Fleet: c.conn.Fleet}.CheckText(ctx, c.opt.Where)
	return conditions.ReportAnswer(ctx, answer)
}

// checkStepConditions reports the machines on which the conditions of an order with steps cannot work.
func (c *Client) checkStepConditions(ctx context.Context, method string, args []byte, machines []string) error {
	if method != MethodSteps {
		return nil
	}
	list, err := steps.Parse(args)
	if err != nil {
		return err
	}

	checker := conditions.Checker{Fleet: c.conn.Fleet}
	if c.opt.Delegate {
		checker.Tree = c.conn.Tree
	}
	c.tellOfSkippedCleanup(ctx, checker, list, machines)

	on := conditions.Machines{Target: "*", Narrow: true, Among: target.Fold(machines)}
	texts := list.ListConditions()
	for _, text := range texts {
		checker.TryOn(ctx, on, where.ExtractFactTests(text))
	}
	return checker.CheckAgents(ctx, on, where.FindAddedFunction(texts...), "will run none of the steps")
}

// tellOfSkippedCleanup names the machines on which a stop would leave out the steps with always. That is no mistake of
// the order, so strict_orders does not refuse it.
func (c *Client) tellOfSkippedCleanup(ctx context.Context, by conditions.Checker, list *steps.List, machines []string) {
	if !list.HasCleanup() || c.conn.onNotice == nil || len(machines) == 0 {
		return
	}
	if old := by.ListWithoutCleanup(ctx, machines); len(old) > 0 {
		c.conn.notify("during a maintenance or a freeze, steps marked with always would be skipped on %s: the "+
			"agent, or an overlord above it, is too old; upgrade it", phrase.FoldedNames(old))
	}
}
