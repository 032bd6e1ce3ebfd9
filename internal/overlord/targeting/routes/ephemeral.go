package routes

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/delegation"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Probe is the delegation.Probe with which this overlord builds its map. It leaves out the ephemeral machines.
func (rt *Router) Probe(ctx context.Context, path delegation.Path) (delegation.Answer, error) {
	var ephemeral []string
	answer, err := rt.probePages(ctx, path, func(page []session.MapMachine) {
		for i := range page {
			if page[i].Ephemeral {
				ephemeral = append(ephemeral, page[i].Name)
			}
		}
	})
	ephemeral = nameset.Sort(ephemeral)
	answer.Machines = slices.DeleteFunc(answer.Machines, func(m delegation.Machine) bool {
		return !m.Overlord && nameset.Contains(ephemeral, m.Name)
	})
	return answer, err
}

// AddOffline names the machines of an answer that an order may leave out: the offline ephemeral ones, and on request
// all offline ones.
func (rt *Router) AddOffline(ctx context.Context, r *apipb.ResolveRequest, out *apipb.ResolveResponse) error {
	if !r.Connected && !rt.Directory.HasEphemeral() {
		return nil
	}
	names, _ := target.Unfold(out.Names) // They were just folded.
	if !r.Connected {
		out.Offline = target.Fold(rt.SelectOfflineEphemeral(names))
		return nil
	}

	rt.Fleet.AwaitExpected(ctx)
	offline := slices.DeleteFunc(names, func(name string) bool { return rt.Fleet.Session(name) != nil })
	if r.Delegate && len(nameset.Subtract(nameset.Sort(offline), rt.Fleet.Names())) > 0 {
		s, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listTotal})
		if err != nil {
			return err
		}
		offline = slices.DeleteFunc(offline, func(name string) bool {
			return slices.ContainsFunc(s.places[name], func(p place) bool { return p.rank() == 0 })
		})
	}
	out.Offline, out.Connected = target.Fold(offline), true
	return nil
}
