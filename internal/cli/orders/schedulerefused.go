package orders

import (
	"context"
	"slices"
	"strings"

	"dominion/client"
	"dominion/internal/text/errtext"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// isRefusedEverywhere reports whether a schedule has machines, and the roster or a policy refuses it on each. Other
// obstacles, such as a maintenance or a missing module, can pass without a new signature or right.
func isRefusedEverywhere(ctx context.Context, conn *client.Conn, s client.Schedule) (bool, error) {
	willing, _ := target.Unfold(s.Machines) // The client has checked all folded names.
	for why, folded := range s.Unable {
		if !strings.HasPrefix(why, errtext.OwnPolicy) && !strings.HasPrefix(why, errtext.StoppedByRoster) {
			machines, _ := target.Unfold(folded)
			willing = append(willing, machines...)
		}
	}
	if len(willing) == 0 || s.State == schedules.Blocked {
		return len(s.Unable) > 0, nil
	}

	// An offline machine has not answered, but its roster will refuse a signer whom it lacks.
	v, err := conn.Roster(ctx)
	if v == nil || v.Has(s.Signer) {
		return false, err
	}
	states, err := conn.RosterStates(ctx)
	for _, state := range states {
		if state.Digest != "" {
			willing = slices.DeleteFunc(willing, func(name string) bool { return target.Contains(state.Machines, name) })
		}
	}
	return len(willing) == 0, err
}
