package overview

import (
	"context"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
)

// collectProblems counts the problems that a parent's dominion status would show for this overlord.
func (r *Reporter) collectProblems(ctx context.Context, s *core.Scrape) {
	type kind struct{ subject, level string }
	counts := map[kind]int{{"store", apipb.NoticeFailure}: 0, {"audit", apipb.NoticeFailure}: 0}
	for _, n := range r.listOwnProblems(ctx) {
		counts[kind{n.Subject, n.Level}]++
	}

	add := s.Gauge("dominion_problems", "Problems of this overlord that dominion status shows.", "subject", "level")
	for k, n := range counts {
		add(float64(n), k.subject, k.level)
	}

	reachable := 0.0
	if r.Storage.DB.Away() == 0 {
		reachable = 1
	}
	s.Gauge("dominion_store_reachable", "0 when the database does not answer.")(reachable)
}

// collectStoreSize adds nothing while the store does not answer.
func (r *Reporter) collectStoreSize(ctx context.Context, s *core.Scrape) {
	add := s.Gauge("dominion_store_size_bytes", "Size of the data in the store.")
	if size, err := r.Storage.DB.Size(ctx); err == nil {
		add(float64(size))
	}
}
