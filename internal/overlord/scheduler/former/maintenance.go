package former

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/text/nameset"
	"dominion/internal/work/steps"
)

// TellOfMaintenance waits until some sorted machines have heard of their maintenance, so that not even a short one
// passes a run by. It returns what may run nevertheless.
func (k *Keeper) TellOfMaintenance(ctx context.Context, machines []string) (mayRun []*apipb.Unreached) {
	if outdated := k.deliverMaintenance(ctx, machines); outdated != nil {
		mayRun = append(mayRun, &apipb.Unreached{Kind: "schedule", Machines: fold(outdated)})
	}

	for _, run := range k.ListRunningSteps() {
		var offline []string
		for machine, peer := range run.Peers {
			if run.Yields && nameset.Contains(machines, machine) && k.Fleet.Session(peer) == nil {
				offline = append(offline, machine)
			}
		}
		if offline != nil {
			mayRun = append(mayRun, &apipb.Unreached{
				Kind: "schedule", Job: run.Job.String(), Method: steps.Method, Machines: fold(offline),
			})
		}
	}
	return mayRun
}

// deliverMaintenance returns the machines that get no offer, because they are too old for that of a hold.
func (k *Keeper) deliverMaintenance(ctx context.Context, machines []string) (outdated []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.planLocked()
	isConcerned := func(e *entry) bool {
		return e.Kept != nil || intersect(machines, e.allowed) != nil || intersect(machines, e.pausedOn) != nil
	}
	if k.mayOffer && slices.ContainsFunc(k.entries, isConcerned) {
		k.awaitPeersLocked(ctx, confirmTime)
	}

	if !k.Storage.Held() {
		return nil
	}
	return intersect(machines, k.findOutdatedLocked())
}
