package client

import (
	"context"

	"dominion/internal/mistake"
)

// reportMisreadTarget reports a target or exclusion that probably means other machines than its author thinks.
func (c *Client) reportMisreadTarget(ctx context.Context, p plan) {
	find := func(expr string) []string {
		part, err := c.conn.Target(expr, Options{Delegate: c.opt.Delegate, MapFile: c.opt.MapFile})
		if err != nil {
			return nil
		}
		r, _ := part.resolveBy(mistake.WithCollector(ctx, nil), p, "") // A term without machines is no mistake.
		return r.Names
	}
	mistake.CheckGrammar(ctx, find, c.target, c.opt.Exclude)
}
