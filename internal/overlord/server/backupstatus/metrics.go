package backupstatus

import (
	"context"

	"dominion/internal/overlord/shared/core"
)

// collectMetrics adds nothing before the first backup, or if the history is damaged. Notices reports the damage.
func (a API) collectMetrics(_ context.Context, s *core.Scrape) {
	add := s.Gauge("dominion_backup_last_success_timestamp_seconds", "When the newest backup of this host was made.")
	if h, err := ReadHistory(a.Dir); err == nil && !h.Made.IsZero() {
		add(float64(h.Made.Unix()))
	}
}
