package mcpserver

import (
	"context"
	"fmt"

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
	status, err := conn.Fleet.Status(ctx, new(apipb.StatusRequest)) // The outline has no version.
	if err != nil {
		return nil, err
	}

	var subs, outdated []string
	isComplete := access.SeesAllFacts()
	for _, m := range outline.Machines {
		if !m.Overlord {
			continue
		}
		subs = append(subs, m.Name)
		if m.Version != "" && m.Version != status.GetVersion() {
			outdated = append(outdated, m.Name)
		}
		isComplete = isComplete && m.Connected && m.Version != "" // One that is offline may hide others.
	}

	which := ""
	if subs != nil {
		which = " (" + phrase.FoldedNames(subs) + ")"
	}
	warnings := []string{fmt.Sprintf("a sub-overlord%s that has a policy of its own may give %s more rights; check "+
		"each such sub-overlord at the address that its machines use: dominion mcp check --context %s --overlord "+
		"HOST:PORT",
		which, access.Operator, conn.Login().Context)}

	danger := "versions up to 0.3.0 do not understand \"roster: approvals\", so a policy line there can let " +
		access.Operator +
		" act WITHOUT APPROVAL"
	if outdated != nil {
		warnings = append(warnings, fmt.Sprintf("upgrade the sub-overlord %s first, because its version differs "+
			"from this overlord's: %s", phrase.FoldedNames(outdated), danger))
	}
	if !isComplete {
		warnings = append(warnings, "a sub-overlord is offline, or may be hidden from this login, so its version is "+
			"unknown: "+danger+"; to see the versions, ask an administrator to run: dominion machines --delegate")
	}
	return warnings, nil
}
