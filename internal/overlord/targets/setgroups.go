package targets

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/storage"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// maxGroupChanges limits one request, because all other writes wait for its transaction.
const maxGroupChanges = 2000

// SetGroups implements GroupServiceHandler.
func (tr *Resolver) SetGroups(
	ctx context.Context, r *connect.Request[apipb.SetGroupsRequest],
) (*connect.Response[apipb.SetGroupsResponse], error) {
	if n := len(r.Msg.Groups); n == 0 || n > maxGroupChanges {
		return nil, call.Errorf(call.Invalid, "the request has %d groups; give 1 to %d", n, maxGroupChanges)
	}
	changes, unknown, err := tr.admitGroupChanges(ctx, r.Msg.Groups, call.MaxMachines)
	if err != nil {
		return nil, err
	}

	// Narrowing a group is a way to stop work.
	members, err := tr.Storage.SetGroups(store.Important(ctx), caller.From(ctx), changes)
	if err != nil {
		return nil, err
	}
	tr.OnGroupChange()

	out := new(apipb.SetGroupsResponse)
	for _, g := range changes {
		out.Groups = append(out.Groups, &apipb.SetGroupResponse{
			Group: tr.groupPB(g.Name, members[g.Name]), Unknown: unknown[g.Name],
		})
	}
	return connect.NewResponse(out), nil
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
		name, e, err := parseGroupChange(r)
		if err != nil {
			return nil, nil, err
		}
		if _, err := tr.access.Admit(ctx, policy.GroupsSet, name); err != nil {
			return nil, nil, err
		}
		if _, isRepeated := unknown[name]; isRepeated {
			return nil, nil, call.Errorf(call.Invalid, "the request has the group %s twice", name)
		}
		if r.Live || r.Where != "" {
			return nil, nil, call.Errorf(call.Invalid, "the dynamic group %s needs a request of its own", name)
		}

		found, err := e.Resolve(target.Env{Known: known})
		if err != nil {
			return nil, nil, call.Errorf(call.Invalid, "%v", err)
		}
		named := slices.Concat(found.Names, found.Unknown)
		if room -= len(named); room < 0 {
			return nil, nil, call.Errorf(call.TooMany, "the groups have more than %d members in all", maxMembers)
		}
		changes = append(changes, storage.GroupChange{Name: name, Named: named, Mode: r.Mode})
		unknown[name] = target.Fold(found.Unknown)
	}
	return changes, unknown, nil
}
