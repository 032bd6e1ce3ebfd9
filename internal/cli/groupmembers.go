package cli

import (
	"context"
	"fmt"
	"os"

	"dominion/client"
	"dominion/internal/mistake"
)

// checkGroupMembers reports members that are probably not the intended ones, and applies strict_orders. A group takes
// names that have not enrolled, so it would also take the file that the shell has put in place of a pattern.
func checkGroupMembers(ctx context.Context, conn *client.Conn, members string) error {
	find := func(expr string) []string {
		c, err := conn.Target(expr, client.Options{})
		if err != nil {
			return nil
		}
		r, _ := c.Resolve(mistake.WithCollector(ctx, nil)) // The change itself reports an invalid target.
		return r.Names
	}
	mistake.CheckGrammar(ctx, find, members)

	if _, err := os.Lstat(members); err == nil && len(find(members)) == 0 {
		mistake.Report(ctx, fmt.Sprintf("%q is a file here and no machine, so the shell may have expanded a pattern; "+
			"put the pattern in quotes", members))
	}
	return mistake.Refuse(ctx, conn.Fleet)
}
