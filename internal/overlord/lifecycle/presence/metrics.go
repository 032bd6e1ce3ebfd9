package presence

import (
	"context"
	"time"

	"dominion/internal/overlord/shared/core"
)

// These are the values of the label reason.
const (
	offlineUnplanned   = "unplanned"
	offlineMaintenance = "maintenance"
	offlineEphemeral   = "ephemeral"
)

// classifyOffline returns why a machine without a session may be offline.
func (w *Watcher) classifyOffline(name string, now time.Time) string {
	if w.Storage.Maintenance().Covers(name, now) {
		return offlineMaintenance
	}
	if w.IsEphemeral(name) {
		return offlineEphemeral
	}
	return offlineUnplanned
}

// collectMetrics counts this overlord's own machines, among them its sub-overlords.
func (w *Watcher) collectMetrics(_ context.Context, s *core.Scrape) {
	addConnected := s.Gauge("dominion_machine_connected", "1 while the machine is online.", "machine")
	addOffline := s.Gauge("dominion_machine_offline", "1 while the machine is offline.", "machine", "reason")
	counts, now := map[string]int{offlineUnplanned: 0, offlineMaintenance: 0, offlineEphemeral: 0}, time.Now()
	for _, name := range w.Fleet.Names() {
		if w.Fleet.Session(name) != nil {
			if s.IsPerMachine {
				addConnected(1, name)
			}
			continue
		}

		reason := w.classifyOffline(name, now)
		counts[reason]++
		if s.IsPerMachine {
			addConnected(0, name)
			addOffline(1, name, reason)
		}
	}

	addCount := s.Gauge("dominion_minions_offline", "Machines of this overlord that are offline.", "reason")
	for reason, n := range counts {
		addCount(float64(n), reason)
	}

	subs := w.Fleet.Subs()
	offlineSubs := len(subs) - len(w.Fleet.SessionsOf(subs))
	s.Gauge("dominion_sub_overlords_offline", "Sub-overlords of this overlord that are offline.")(float64(offlineSubs))
}
