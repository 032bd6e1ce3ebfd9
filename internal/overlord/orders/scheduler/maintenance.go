package scheduler

import (
	"context"
	"slices"
	"sync"

	"dominion/api/apipb"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/text/nameset"
	"dominion/internal/work/steps"
)

const whyMoving = "not connected to the overlord that delivers its schedules; if the machine has moved, remove it " +
	"at the old overlord: dominion machines remove"

// TellOfMaintenance waits until some sorted machines have heard of their maintenance, so that not even a short one
// passes a run by. It returns what may run nevertheless.
func (k *Keeper) TellOfMaintenance(ctx context.Context, machines []string) (mayRun []*apipb.Unreached) {
	p := k.readPlan()
	isConcerned := func(e *entry) bool {
		return e.Kept != nil || nameset.Intersect(machines, e.allowed) != nil || nameset.Intersect(machines, e.pausedOn) != nil
	}
	if k.mayOffer.Load() && slices.ContainsFunc(p.entries, isConcerned) {
		p = k.awaitPeers(ctx, confirmTime)
	}

	reaches := k.newReachTest(ctx)
	isMoving := func(name string) bool {
		isAllowed := func(e *entry) bool { return nameset.Contains(e.allowed, name) }
		looksOnline := k.Directory.Last().HasSecondPlace(name)
		return looksOnline && slices.ContainsFunc(p.entries, isAllowed) && !reaches(p.via[name], name)
	}
	if moving := filter(machines, isMoving); len(moving) > 0 {
		mayRun = append(mayRun, &apipb.Unreached{Kind: "schedule", Machines: fold(moving), Reason: whyMoving})
	}

	for _, run := range k.ListRunningSteps() {
		var offline []string
		for machine, peer := range run.Peers {
			if run.Yields && nameset.Contains(machines, machine) && !reaches(peer, machine) {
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

// newReachTest returns a function that reports whether a peer has a connection to a machine. The first question about
// a machine below a sub-overlord takes a survey.
func (k *Keeper) newReachTest(ctx context.Context) func(peer, machine string) bool {
	survey := sync.OnceValue(func() routes.Connected { return k.Routes.FindConnected(ctx) })
	branches := make(map[string]nameset.Set)
	return func(peer, machine string) bool {
		if isOnline := k.Fleet.Session(peer) != nil; !isOnline || peer == machine {
			return isOnline
		}
		if _, isKnown := branches[peer]; !isKnown {
			branches[peer], _ = survey().Split(peer)
		}
		return branches[peer].Has(machine)
	}
}
