package access

import (
	"context"
	"fmt"
	"slices"

	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/text/phrase"
)

// listFreedLogins warns of the people whom a version frees from approvals by leaving them out. On a machine without the
// roster only the overlord counts approvals, and it demands none from an operator who is not in the roster.
func listFreedLogins(ctx context.Context, conn *client.Conn, previous, v *client.Roster) (warnings []string) {
	leavers := slices.DeleteFunc(slices.Clone(previous.People), v.Has)
	if len(leavers) == 0 || !previous.Policy.HasApprovals() {
		return nil
	}

	machines := "the overlord did not report which machines" // A failure must not keep a keeper from signing.
	if states, err := conn.RosterStates(ctx); err == nil {
		unprotected := admin.ListUnprotected(states)
		if len(unprotected) == 0 {
			return nil
		}
		machines = phrase.FoldedNames(unprotected)
	}

	for _, name := range leavers {
		warnings = append(warnings, fmt.Sprintf("if %s still has a login, it will NEED NO APPROVAL on machines without "+
			"the roster (%s), unless its lines in the overlord's policy have a \"roster\" key; to prevent that, an "+
			"administrator must first run: dominion operator remove %[1]s", name, machines))
	}
	return warnings
}
