package mcpserver

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"dominion/api/apipb"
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
	status, err := conn.Fleet.Status(ctx, connect.NewRequest(new(apipb.StatusRequest))) // The outline has no version.
	if err != nil {
		return nil, err
	}

	var subs, outdated []string
	var direct uint64 // It counts the sub-overlords directly below this overlord whose version the login may read.
	for _, m := range outline.Machines {
		if !m.Overlord {
			continue
		}
		subs = append(subs, m.Name)
		if m.Version != "" && m.Version != status.Msg.GetVersion() {
			outdated = append(outdated, m.Name)
		}
		if m.Version != "" && m.Via == "" {
			direct++
		}
	}

	which := ""
	if subs != nil {
		which = " (" + phrase.FoldedNames(subs) + ")"
	}
	warnings := []string{fmt.Sprintf("a sub-overlord%s that has a policy of its own may allow %s more; for each that has "+
		"one, run with the address that its machines use: dominion mcp check --context %s --overlord HOST:PORT",
		which, access.Operator, conn.Login().Context)}

	danger := "up to 0.3.0 it cannot read roster: approvals, so a line there can let " + access.Operator +
		" act WITHOUT APPROVAL"
	if outdated != nil {
		warnings = append(warnings, fmt.Sprintf("upgrade the sub-overlord %s first, which has another version than this "+
			"overlord: %s", phrase.FoldedNames(outdated), danger))
	}
	if access.IsReadingLimited() || direct < outline.Status.GetSubOverlords() {
		warnings = append(warnings, "this login may not see the version of every sub-overlord, so an administrator "+
			"must upgrade each one first: "+danger+"; for their versions, see: dominion machines --delegate")
	}
	return warnings, nil
}
