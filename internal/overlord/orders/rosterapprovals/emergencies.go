package rosterapprovals

import (
	"context"
	"errors"
	"fmt"

	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/job"
)

// raiseEmergency opens the event for an order that needs a line for emergencies, unless this process has done so.
func (k *Keeper) raiseEmergency(ctx context.Context, p *job.Plan, claim roster.Claim) error {
	if _, isRaised := k.emergencies.Load(claim.ID()); isRaised {
		return nil
	}
	text := fmt.Sprintf("%s used the roster's emergency access: %s on %.300s; job %s",
		p.Operator, p.Order.Method, p.FoldedMachines(), p.Order.Job)
	err := k.raiseAlarm(ctx, "emergency-"+claim.ID(), text)
	if err == nil {
		k.emergencies.Store(claim.ID(), nil)
	}
	return err
}

// reportLateEmergencies raises the event for open jobs that have lost their ordinary right, by a time window or a new
// version, and go on by a line for emergencies.
func (k *Keeper) reportLateEmergencies(ctx context.Context) (err error) {
	if v := k.newest(); v == nil || !policy.HasEmergencies(v.Policy) {
		return nil
	}
	for _, r := range k.Jobs.Table.All() {
		if w := r.Work(); !r.Run.Plan.Part && k.judge.Now().AskRoster(w).IsEmergency {
			err = errors.Join(err, k.raiseEmergency(ctx, r.Run.Plan, w.Claim))
		}
	}
	return err
}
