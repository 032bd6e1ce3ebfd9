package mcpserver

import (
	"context"
	"fmt"

	"dominion/client"
	"dominion/internal/front/assistant"
	"dominion/internal/front/machinelist"
	"dominion/internal/text/phrase"
)

// describeSubOverlords warns of what no check at this overlord can see. A login is valid at every overlord, and one
// with a policy of its own decides alone what the login may do there.
func describeSubOverlords(ctx context.Context, conn *client.Conn, access *assistant.Access) ([]string, error) {
	if !access.HasSubOverlords() {
		return nil, nil
	}
	outline, err := machinelist.TakeOutline(ctx, conn)
	if err != nil {
		return nil, err
	}

	var subs []string
	for _, m := range outline.Machines {
		if m.Overlord {
			subs = append(subs, m.Name)
		}
	}

	which := ""
	if subs != nil {
		which = " (" + phrase.FoldedNames(subs) + ")"
	}
	warnings := []string{fmt.Sprintf("a sub-overlord%s that has a policy of its own may give %s more rights; check "+
		"each such sub-overlord at the address that its machines use: dominion mcp check --context %s --overlord "+
		"HOST:PORT",
		which, access.Operator, conn.Login().Context)}
	return warnings, nil
}
