package client

import (
	"context"

	"dominion/api/apipb"
	"dominion/internal/machine/where"
	"dominion/internal/work/mistake/conditions"
	"dominion/internal/work/steps"
	"dominion/target"
)

// checkWhere reports the likely mistakes in Options.Where, and returns the overlord's other hints.
func (c *Client) checkWhere(ctx context.Context, answer *apipb.ResolveResponse) (hints []string) {
	conditions.CheckText(ctx, c.opt.Where)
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

	on := conditions.Machines{Target: "*", Narrow: true, Among: target.Fold(machines)}
	for _, text := range list.ListConditions() {
		checker.TryOn(ctx, on, where.ExtractFactTests(text))
	}
	return nil
}
