package routes

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/overlord/targeting/inventories"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	inventoryWait = 15 * time.Second // It limits the silence of a sub-overlord.
	// An answer of this size fits into a call's output in base64.
	maxInventoryAnswer = session.MaxCallOutput*3/4 - 1024
)

// InventoryAPI serves dominion.v1.InventoryService.
type InventoryAPI struct{ *Router }

// Inventory implements InventoryServiceHandler.
func (a InventoryAPI) Inventory(ctx context.Context, r *apipb.InventoryRequest) (*apipb.InventoryResponse, error) {
	return a.answer(ctx, r, false)
}

// Changes implements InventoryServiceHandler.
func (a InventoryAPI) Changes(ctx context.Context, r *apipb.InventoryRequest) (*apipb.InventoryResponse, error) {
	return a.answer(ctx, r, true)
}

func (a InventoryAPI) answer(
	ctx context.Context, r *apipb.InventoryRequest, forChanges bool,
) (*apipb.InventoryResponse, error) {
	q, err := inventories.NewQuestion(r, forChanges)
	if err != nil {
		return nil, err
	}
	which := cmp.Or(r.Machines, new(apipb.ResolveRequest))
	which.Target, r.Machines = cmp.Or(which.Target, "*"), nil // Each sub-overlord gets its own names instead.
	find := a.findOwn
	if which.Delegate {
		find = a.findInTree
	}
	found, err := find(ctx, which)
	if err != nil {
		return nil, err
	}
	unanswered := len(found.unknown) + len(found.unjudged) + len(found.undecided) + len(found.conflicts)
	if len(found.own)+len(found.below)+unanswered == 0 {
		return nil, call.Errorf(call.NoMatch, "no machine matches %q", which.Target)
	}
	answer := inventories.NewAnswer(q)
	answer.AddUnknown("the condition cannot be evaluated", found.unjudged...)
	answer.AddUnknown(errtext.Undecided, found.undecided...)
	answer.AddUnknown(detailClash, found.conflicts...)
	view := caller.ViewOf(ctx)
	keepReadable := func(names []string) []string {
		seen, hidden := view.Split(policy.Facts, names)
		answer.AddUnknown("you do not have the right read: facts on this machine", hidden...)
		return seen
	}
	for at, names := range found.below {
		if found.below[at] = keepReadable(names); len(found.below[at]) == 0 {
			delete(found.below, at)
		}
	}
	own := slices.Concat(found.own, found.unknown) // A revoked machine has its history until it is removed.
	slices.Sort(own)
	if err := a.targets.Inventories.Ask(ctx, answer, keepReadable(own)); err != nil {
		return nil, err
	}
	a.askStations(ctx, q, answer, found.below)
	out, err := answer.Response()
	if err != nil {
		return nil, err
	}
	out.Silent = target.Fold(found.silent)
	return out, nil
}

// holders has the machines of a question, sorted, by the overlord that keeps their inventory.
type holders struct {
	own                                  []string
	below                                map[*station][]string
	unknown, unjudged, conflicts, silent []string
	undecided                            []string
}

func (a InventoryAPI) findOwn(ctx context.Context, r *apipb.ResolveRequest) (holders, error) {
	found, err := a.targets.Select(ctx, targets.QueryOf(r), r.Limit)
	return holders{own: found.Names, unknown: found.Unknown, unjudged: found.Unjudged}, err
}

func (a InventoryAPI) findInTree(ctx context.Context, r *apipb.ResolveRequest) (h holders, _ error) {
	s, found, err := TreeAPI(a).selectInTree(ctx, r, surveyOptions{wait: listWait, total: listTotal / 2})
	if err != nil {
		return h, err
	}
	h = holders{
		below: make(map[*station][]string), unknown: found.Unknown, unjudged: found.Unjudged,
		undecided: found.Undecided, conflicts: found.Conflicts, silent: found.Silent,
	}
	for _, name := range found.Names {
		if at := s.places[name][0].at; at.via == "" {
			h.own = append(h.own, name)
		} else {
			h.below[at] = append(h.below[at], name)
		}
	}
	for _, sub := range s.subs {
		if sub.report == nil && len(sub.node.Below) == 0 && !slices.Contains(h.silent, sub.node.Name) {
			h.silent = append(h.silent, sub.node.Name)
		}
	}
	return h, nil
}

// askStations adds the answers of sub-overlords. The machines of one that gives none are unknown.
func (rt *Router) askStations(
	ctx context.Context, q *inventories.Question, answer *inventories.Answer, below map[*station][]string,
) {
	request, _ := proto.Marshal(q.Request) // It was just decoded.
	var mu sync.Mutex
	subquery.AskEach(ctx, inventoryWait, maps.Keys(below), func(ctx context.Context, at *station) {
		machines := below[at]
		var err error
		var response []byte
		if at.report != nil {
			response, err = rt.inventoriesFrom(ctx, session.InventoriesArgs{
				Path: at.path, Machines: target.Fold(machines), Changes: q.ForChanges, Request: request, Grouped: true,
			})
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			err = answer.Merge(response, machines)
		}
		switch {
		case at.report == nil:
			answer.AddUnknown(at.problem, machines...)
		case err != nil:
			answer.AddUnknown("sub-overlord "+at.via+": "+call.DetailOf(err), machines...)
		}
	})
}

func (rt *Router) inventoriesFrom(ctx context.Context, in session.InventoriesArgs) (response []byte, _ error) {
	first := in.Path[0]
	in.Path = in.Path[1:]
	b, err := subquery.AskHop(ctx, rt.Core, first, session.MethodInventories, in)
	if err == nil {
		err = json.Unmarshal(b, &response)
	}
	return response, err
}

// InventoriesBelow answers session.inventories for this overlord's machines, or relays the request along its path.
func (rt *Router) InventoriesBelow(ctx context.Context, args []byte) ([]byte, error) {
	var in session.InventoriesArgs
	var request apipb.InventoryRequest
	if json.Unmarshal(args, &in) != nil || subquery.CheckDepth(len(in.Path)) != nil ||
		proto.Unmarshal(in.Request, &request) != nil {
		return nil, call.Errorf(call.Invalid, "the inventory request is malformed")
	}
	if len(in.Path) > 0 {
		return subquery.Relay(ctx, in.Path[0], in, rt.inventoriesFrom)
	}
	request.Grouped = in.Grouped // The overlord that asks has to read the groups, whatever its client can.
	machines, malformed := target.Unfold(in.Machines)
	q, err := inventories.NewQuestion(&request, in.Changes)
	if err := cmp.Or(malformed, err); err != nil {
		return nil, err
	}
	answer := inventories.NewAnswer(q)
	if err := rt.targets.Inventories.Ask(ctx, answer, machines); err != nil {
		return nil, err
	}
	out, err := answer.Response()
	if err != nil {
		return nil, err
	}
	response, err := proto.Marshal(out)
	if len(response) > maxInventoryAnswer {
		return nil, inventories.ErrTooLarge
	}
	return response, err
}
