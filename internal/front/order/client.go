package order

import (
	"context"

	"dominion/client"
)

// NewClient returns the client for an order of method, and decides the reach of o. One request fetches all that the
// decision and the order need.
func NewClient(
	ctx context.Context, conn *client.Conn, target, method string, o *client.Options,
) (*client.Client, error) {
	c, err := conn.Target(target, *o)
	if err != nil {
		return nil, err
	}
	if err := c.Prefetch(ctx, method); err != nil {
		return nil, err
	}
	if err := conn.DecideReach(ctx, o); err != nil {
		return nil, err
	}
	return c.WithDelegate(o.Delegate), nil
}
