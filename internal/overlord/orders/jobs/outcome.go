package jobs

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/input"
	"dominion/target"
)

// machineNames has the names of one machine, each with the time of its rename. The present name has the zero time.
type machineNames map[string]time.Time

// findSearched returns the names of the machine of a search, or nil unless the search names a single machine.
func (jm *Manager) findSearched(s *apipb.Search) machineNames {
	present, err := input.Name(s.GetMachine())
	if err != nil {
		return nil
	}
	names := jm.Storage.FormerNames(func(name string) bool { return name == present })
	names[present] = time.Time{}
	return names
}

// readOutcome returns Job.outcome for a job that the search for a machine has found. It asks no sub-overlord, so that a
// list never waits for one.
func (jm *Manager) readOutcome(ctx context.Context, j store.Job, machine machineNames) (string, error) {
	if machine == nil {
		return "", nil
	}
	view := jm.findView(ctx, j)
	if view == nil && j.Counts.Answered == j.Counts.Targeted {
		return "ok", nil
	}

	var outcomes []string
	for name, renamed := range machine {
		isObsolete := !renamed.IsZero() && j.Created.After(renamed)
		isHidden := view != nil && !slices.Contains(view.machines, name)
		if isObsolete || isHidden {
			continue
		}
		groups, err := jm.Storage.DB.OutcomesWithLate(ctx, j.ID, name)
		if err != nil {
			return "", err
		}
		for _, g := range slices.Backward(groups) { // A late result replaces the first one.
			if target.Contains(g.Names, name) {
				outcomes = append(outcomes, describeOutcome(g))
				break
			}
		}
	}

	outcomes = slices.Compact(outcomes)
	switch {
	case len(outcomes) == 1:
		return outcomes[0], nil
	case len(outcomes) == 0 && j.Closed.IsZero():
		return "pending", nil
	}
	return "unknown", nil // The result was pruned, or two of the names belonged to different machines then.
}

func describeOutcome(g store.Outcome) string {
	switch {
	case g.Code.Unheard(), g.Code == call.Unknown: // The call may have succeeded.
		return "unknown"
	case g.Status == call.Answered:
		return "ok"
	}
	return g.Status.String()
}
