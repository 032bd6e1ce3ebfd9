package scheduler

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/text/nameset"
	"dominion/internal/work/steps"
)

const whyMoving = "not connected to the overlord that brings the schedules; " +
	"if it has moved, remove it at the old one: dominion machines remove"

// TellOfMaintenance waits until some sorted machines have heard of their maintenance, so that not even a short one
// passes a run by. It returns what may run nevertheless.
func (k *Keeper) TellOfMaintenance(ctx context.Context, machines []string) (mayRun []*apipb.Unreached) {
	p := k.readPlan()
	isConcerned := func(e *entry) bool {
		return e.Kept != nil || intersect(machines, e.allowed) != nil || intersect(machines, e.pausedOn) != nil
	}
	if k.mayOffer.Load() && slices.ContainsFunc(p.entries, isConcerned) {
		p = k.awaitPeers(ctx, confirmTime)
	}
	if outdated := intersect(machines, p.findOutdated()); outdated != nil && k.Storage.Held() { // They get no offer.
		mayRun = append(mayRun, &apipb.Unreached{Kind: "schedule", Machines: fold(outdated)})
	}
	if moving := k.findMoving(ctx, p, machines); moving != nil {
		mayRun = append(mayRun, &apipb.Unreached{Kind: "schedule", Machines: fold(moving), Reason: whyMoving})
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

// findMoving returns those of some sorted machines that look online at a second overlord, although the peer that
// brings their schedules cannot reach them.
func (k *Keeper) findMoving(ctx context.Context, p *plan, machines []string) (moving []string) {
	byPeer := make(map[string][]string)
	for _, name := range filter(machines, k.Directory.Last().HasSecondPlace) {
		isAllowed := func(e *entry) bool { return nameset.Contains(e.allowed, name) }
		if slices.ContainsFunc(p.entries, isAllowed) {
			byPeer[p.via[name]] = append(byPeer[p.via[name]], name)
		}
	}

	for peer, names := range byPeer {
		switch {
		case k.Fleet.Session(peer) == nil:
			moving = append(moving, names...)
		case !nameset.Contains(names, peer):
			connected, _ := k.Routes.ListConnected(ctx, peer)
			moving = append(moving, nameset.Subtract(names, connected.List())...)
		}
	}
	return moving
}
