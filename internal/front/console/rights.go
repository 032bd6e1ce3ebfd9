package console

import (
	"context"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/trust/policy"
)

// askIsViewLimited reports whether the overlord may leave something out of the operator's lists. It does so silently.
func askIsViewLimited(ctx context.Context, conn *client.Conn) (bool, error) {
	rights, err := conn.Access.ShowPolicy(ctx, &apipb.ShowPolicyRequest{})
	if err != nil {
		return true, err
	}
	_, hasOneMethod := policy.Limit(rights.GetOperator())
	return hasOneMethod || !rights.GetReadsAll(), nil
}

// describeNone ends a sentence such as "No jobs yet". It claims no more than the operator's rights can show.
func (c *Console) describeNone(claim string) string {
	if !c.isViewLimited.Load() {
		return claim + "."
	}
	claim = strings.TrimSuffix(strings.TrimSuffix(claim, " yet"), " found")
	return strings.TrimSuffix(claim, " have joined") + " are visible to you."
}
