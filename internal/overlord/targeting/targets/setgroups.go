package targets

import (
	"context"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/target"
)

// maxGroupChanges limits one request, because all other writes wait for its transaction.
const maxGroupChanges = 2000

// SetGroups implements GroupServiceHandler.
func (tr *Resolver) SetGroups(ctx context.Context, r *apipb.SetGroupsRequest) (*apipb.SetGroupsResponse, error) {
	if n := len(r.Groups); n == 0 || n > maxGroupChanges {
		return nil, call.Errorf(call.Invalid, "the request has %d groups; specify between 1 and %d", n, maxGroupChanges)
	}
	changes, unknown, err := tr.admitGroupChanges(ctx, r.Groups, call.MaxMachines)
	if err != nil {
		return nil, err
	}

	// Narrowing a group is a way to stop work.
	members, err := tr.Storage.SetGroups(store.Important(ctx), caller.From(ctx), changes)
	if err != nil {
		return nil, err
	}

	tr.Records.ConfirmChange(ctx, nil)
	out := new(apipb.SetGroupsResponse)
	for _, g := range changes {
		out.Groups = append(out.Groups, &apipb.SetGroupResponse{
			Group: tr.groupPB(g.Name, members[g.Name]), Unknown: unknown[g.Name],
		})
	}
	return out, nil
}

// admitGroupChanges checks each change as SetGroup does. unknown has, by group, the folded names that no machine has.
func (tr *Resolver) admitGroupChanges(
	ctx context.Context, requests []*apipb.SetGroupRequest, maxMembers int,
) (changes []storage.GroupChange, unknown map[string]string, _ error) {
	known, err := tr.machinesAndNodes(ctx)
	if err != nil {
		return nil, nil, err
	}

	unknown, room := make(map[string]string), maxMembers
	for _, r := range requests {
		if err := ctx.Err(); err != nil {
			return nil, nil, err
		}
		if r.Live || r.Where != "" {
			return nil, nil, call.Errorf(call.Invalid, "the dynamic group %.80s must be set in a separate request",
				r.Name)
		}
		req, err := tr.admitAmong(ctx, r, known)
		if err != nil {
			return nil, nil, err
		}
		if _, isRepeated := unknown[req.Name]; isRepeated {
			return nil, nil, call.Errorf(call.Invalid, "the request contains the group %s twice", req.Name)
		}
		if room -= len(req.Named); room < 0 {
			return nil, nil, call.Errorf(call.TooMany, "the groups have more than %d members in total", maxMembers)
		}
		changes, unknown[req.Name] = append(changes, req.GroupChange), target.Fold(req.unknown)
	}
	return changes, unknown, nil
}
