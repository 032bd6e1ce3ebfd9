package jobs

import (
	"context"

	"dominion/api/apipb"
	"dominion/internal/work/job"
	"dominion/rollout"
)

// PlanAhead makes all checks of an order but the roster's, and starts nothing. stages may be empty.
func (jm *Manager) PlanAhead(ctx context.Context, req *apipb.CallRequest, stages string) (*job.Plan, error) {
	if stages == "" {
		return jm.plan(ctx, req, nil)
	}
	rules, err := rollout.Parse(stages)
	if err != nil {
		return nil, err
	}
	return jm.plan(ctx, req, &rules)
}

// StartUnwatched starts a plan whose operator has left.
func (jm *Manager) StartUnwatched(ctx context.Context, p *job.Plan) error {
	p.Stream = false
	run, err := jm.begin(ctx, p, nil)
	if err == nil {
		run.WatcherLeft()
	}
	return err
}
