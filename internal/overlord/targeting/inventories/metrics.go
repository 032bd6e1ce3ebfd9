package inventories

import (
	"context"
	"time"

	"dominion/internal/machine/inventory"
	"dominion/internal/overlord/shared/core"
)

// These are the values of the label state.
const (
	securityPending  = "pending"
	securityCurrent  = "current"
	securityOldLists = "old_lists" // No update is pending, by package lists that prove nothing.
	securityUnknown  = "unknown"
)

// firstReportTime is how long a new ephemeral machine is not counted as unknown. A pool always has such machines.
const firstReportTime = time.Hour

// classify returns the state of a machine. oldestDate is the first day whose package lists are new enough.
func (t *securityTable) classify(machine, oldestDate string) string {
	switch row, isKnown := t.machines[machine]; {
	case !isKnown:
		return securityUnknown
	case row.updates > 0:
		return securityPending
	case row.listsDate < oldestDate:
		return securityOldLists
	}
	return securityCurrent
}

// collectMetrics adds nothing if the store has given no answer for a long time.
func (k *Keeper) collectMetrics(ctx context.Context, s *core.Scrape) {
	table := k.findSecurityTable(ctx)
	if table == nil {
		return
	}

	addState := s.Gauge("dominion_machine_security_state",
		"1 for the current state of the machine's security updates.", "machine", "state")
	addUpdates := s.Gauge("dominion_machine_security_updates", "Packages with a pending security update.", "machine")
	counts := map[string]int{securityPending: 0, securityCurrent: 0, securityOldLists: 0, securityUnknown: 0}
	oldestDate := time.Now().Add(-inventory.OldLists).UTC().Format(time.DateOnly)
	for _, name := range k.Fleet.Names() {
		state := table.classify(name, oldestDate)
		if m, ok := k.Storage.Ephemeral.Own(name); ok && state == securityUnknown && time.Since(m.Since) < firstReportTime {
			continue
		}
		counts[state]++
		if !s.IsPerMachine {
			continue
		}

		addState(1, name, state)
		if state == securityPending || state == securityCurrent {
			addUpdates(float64(table.machines[name].updates), name)
		}
	}

	addCount := s.Gauge("dominion_minions_security_state",
		"Machines of this overlord by the state of their security updates.", "state")
	for state, n := range counts {
		addCount(float64(n), state)
	}
}
