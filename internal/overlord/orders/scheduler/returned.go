package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// takeBack makes an entry of a schedule that a restore has lost. It is never granted: a machine could return
// one that was stopped since. The entry counts even if the store fails, so that root can stop it.
func (k *Keeper) takeBack(from pki.Identity, text []byte) error {
	returned, err := schedules.ParseReturned(k.Trust, text)
	if err != nil {
		return err
	}
	p := k.readPlan()
	e, _, err := k.newEntry(returned.Signed)
	switch {
	case err != nil:
		return err
	case p.findEntry(e.ID) != nil:
		return nil
	case e.Overlord != k.Config.Name, from.Role != pki.Overlord && !e.Names(from.Name):
		return errors.New("the schedule is for a different overlord or machine")
	case len(p.entries) >= 2*maxVersions:
		return errors.New("the overlord has too many versions of schedules")
	}

	e.Lease, e.IsReturned, e.Machines = returned.Lease, true, fold(e.Among(p.judged))
	record := e.describeSetting(from.String())
	record.Action = "schedule.returned"
	_, isRevoked := k.Access.IsRevoked(e.Signer.Leaf)

	k.change(func(d *draft) {
		old := d.findEntry(e.Name)
		d.placeReturned(d.addEntry(*e), old, isRevoked)
		d.records = append(d.records, record)
	})
	k.peers.forgetStray(e.ID)
	k.saveStops()
	return nil
}

// listRestoreEffects names the schedules that the end of the hold stops.
func (k *Keeper) listRestoreEffects(ctx context.Context) (list []*apipb.RestoreEffect, _ error) {
	if k.Parent != nil { // The parent offers them again.
		return nil, nil
	}
	p := k.awaitPeers(ctx, confirmTime)

	for _, e := range p.entries {
		if !e.isLive() {
			continue
		}

		effect := &apipb.RestoreEffect{
			Kind: "schedule", Name: e.Name, State: "stopped", Machines: fold(e.Among(p.judged)),
			Detail: fmt.Sprintf("%s, signed by %s", e.DescribeTimes(), e.Operator()),
		}
		isOfBackup := func(other *entry) bool { return other.Name == e.Name && !other.IsReturned }
		if e.IsReturned && slices.ContainsFunc(p.entries, isOfBackup) {
			effect.State = "newer"
		} else if e.IsReturned {
			effect.State = "lost"
		}
		list = append(list, effect)
	}

	if unasked := k.peers.findUnasked(p); len(unasked) > 0 {
		list = append(list, &apipb.RestoreEffect{Kind: "schedule", State: "unknown", Machines: fold(unasked)})
	}
	return list, nil
}
