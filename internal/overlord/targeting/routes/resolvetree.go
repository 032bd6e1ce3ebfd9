package routes

import (
	"context"
	"slices"

	"dominion/api/apipb"
)

// ResolveInTree is TreeAPI.Resolve for the overlord's own use. It also returns the direct sub-overlords whose part of
// the answer is incomplete, because they or one below them did not answer.
func (rt *Router) ResolveInTree(
	ctx context.Context, r *apipb.ResolveRequest,
) (_ *apipb.ResolveResponse, incomplete []string, _ error) {
	s, found, err := TreeAPI{rt}.selectInTree(ctx, r, surveyOptions{wait: listWait, total: listTotal})
	if err != nil {
		return nil, nil, err
	}

	for _, sub := range s.subs {
		isSilent := sub.report == nil || slices.Contains(found.Silent, sub.node.Name)
		if isSilent && !slices.Contains(incomplete, sub.path[0]) {
			incomplete = append(incomplete, sub.path[0])
		}
	}
	return found.Describe(), incomplete, nil
}
