package client

import (
	"context"
	"encoding/json"

	"dominion/internal/mistake"
	"dominion/module"
)

// refuseMistakes stops a change after a likely mistake, if the overlord has strict_orders. An order that only reads,
// and a dry run, show the operator what the mistake does, so they go ahead.
func (c *Conn) refuseMistakes(ctx context.Context, schema module.Schema, args []byte) error {
	if schema.Effect == module.Read {
		return nil
	}
	refusal := mistake.Refuse(ctx, c.Fleet)
	if refusal == nil {
		return nil
	}

	var fields map[string]json.RawMessage
	if json.Unmarshal(args, &fields) == nil && string(fields["dry_run"]) == "true" {
		return nil
	}
	return refusal
}

// checkTarget warns of likely mistakes in a target and its exclusion.
func (c *Client) checkTarget(ctx context.Context, p plan) error {
	lookups := mistake.AskFleet(c.conn.Fleet, p.text)
	if p.live {
		lookups = mistake.AskTree(c.conn.Fleet, c.conn.Tree)
	}
	_, err := mistake.CheckTarget(ctx, c.target, c.opt.Exclude, lookups...)
	return err
}
