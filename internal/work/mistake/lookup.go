package mistake

import (
	"context"
	"errors"

	"dominion/api/apipb"
	"dominion/target"
)

// A resolver finds the machines of a target. The fields Fleet and Tree of client.Conn are the real ones.
type resolver interface {
	Resolve(context.Context, *apipb.ResolveRequest) (*apipb.ResolveResponse, error)
}

// AskFleet returns the lookups among an overlord's own machines, and in a map. An empty mapText means its own map.
func AskFleet(fleet resolver, mapText []byte) []Lookup {
	return []Lookup{ask(fleet, false, nil), ask(fleet, true, mapText)}
}

// AskTree returns the lookups among an overlord's own machines, in its map, and at its sub-overlords.
func AskTree(fleet, tree resolver) []Lookup {
	return append(AskFleet(fleet, nil), ask(tree, true, nil))
}

func ask(r resolver, delegate bool, mapText []byte) Lookup {
	return func(ctx context.Context, expr string) (target.Result, error) {
		req := &apipb.ResolveRequest{Target: expr, Delegate: delegate, Map: mapText}
		resp, err := r.Resolve(ctx, req)
		if err != nil {
			return target.Result{}, err
		}

		names, badNames := target.Unfold(resp.GetNames())
		shared, badShared := target.Unfold(resp.GetConflicts())
		unknown, badUnknown := target.Unfold(resp.GetUnknown())
		found := target.Result{Names: append(names, shared...), Unknown: unknown}
		return found, errors.Join(badNames, badShared, badUnknown)
	}
}
