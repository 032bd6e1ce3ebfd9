package jobs

import (
	"context"
	"slices"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
)

// Work returns the job as the judge sees it.
func (r *Running) Work() *recheck.Work { return r.work }

// ListPending returns the open jobs, each with the machines that have no result yet.
func (jm *Manager) ListPending(ctx context.Context) (list []recheck.Pending) {
	for _, r := range jm.Table.All() {
		if r.Run.Cancelled() {
			continue
		}
		machines := slices.DeleteFunc(slices.Clone(r.work.Machines), func(m string) bool { return !r.Run.Pending(m) })
		_, hidden := caller.ViewOf(ctx).Split(policy.Jobs, r.work.Machines)
		list = append(list, recheck.Pending{
			Work: r.work, Name: r.Run.Plan.ID.String(), Machines: machines, At: r.work.Starts,
			IsHidden: len(hidden) > 0 && r.work.Operator != caller.From(ctx).Name,
		})
	}
	return list
}
