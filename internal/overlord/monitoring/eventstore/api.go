package eventstore

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
	"dominion/target"
)

const (
	eventPage  = 500    // rows per query and per message
	eventsMost = 10_000 // events that a listing holds in memory
)

// Events implements EventServiceHandler.
func (ek *Keeper) Events(ctx context.Context, m *apipb.EventsRequest, out *connect.ServerStream[apipb.EventsResponse]) error {
	if m.Level > uint32(event.Critical) {
		return call.Errorf(call.Invalid, "event level %d is out of range; the highest is %d", m.Level, event.Critical)
	}
	q := store.EventQuery{Level: int(m.Level), Open: m.Open, Limit: eventPage}
	if m.SinceMs > 0 {
		q.Since = time.UnixMilli(m.SinceMs)
	}
	names, unknown, err := ek.names(ctx, m)
	if err != nil {
		return err
	}
	last, newer := ek.Newest()
	if m.Limit == 0 || m.Limit > eventsMost {
		q.After = int64(min(m.After, uint64(last)))
		err = ek.sendAfter(ctx, &q, last, names, out)
	} else {
		err = ek.sendNewest(ctx, q, last, names, m, out)
	}
	if err != nil {
		return err
	}
	if err := out.Send(&apipb.EventsResponse{Unknown: unknown, Listed: true}); err != nil || !m.Follow {
		return err
	}
	tick := time.NewTicker(serving.KeepaliveEvery)
	defer tick.Stop()
	q = store.EventQuery{Level: int(m.Level), After: last, Limit: eventPage}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ek.Stopping:
			return call.Errorf(call.Unavailable, "the overlord is stopping")
		case <-tick.C:
			if err := out.Send(&apipb.EventsResponse{}); err != nil {
				return err
			}
		case <-newer:
			_, newer = ek.Newest()
			if names, _, err = ek.names(ctx, m); err == nil {
				err = ek.sendAfter(ctx, &q, math.MaxInt64, names, out)
			}
			if err != nil {
				return err
			}
		}
	}
}

// sendAfter sends the events after q.After up to id last, page by page, and advances q.After.
func (ek *Keeper) sendAfter(
	ctx context.Context, q *store.EventQuery, last int64, names map[string]bool,
	out *connect.ServerStream[apipb.EventsResponse],
) error {
	for {
		rows, err := ek.Storage.DB.Events(ctx, *q)
		rows = slices.DeleteFunc(rows, func(e store.Event) bool { return e.ID > last })
		if err != nil || len(rows) == 0 {
			return err
		}
		q.After = rows[len(rows)-1].ID
		if rows = among(ek.selectVisible(ctx, rows), names); len(rows) == 0 {
			continue
		}
		if err := out.Send(eventsPB(rows)); err != nil {
			return err
		}
	}
}

// sendNewest sends the newest m.Limit events up to id last, oldest first.
func (ek *Keeper) sendNewest(
	ctx context.Context, q store.EventQuery, last int64, names map[string]bool, m *apipb.EventsRequest,
	out *connect.ServerStream[apipb.EventsResponse],
) error {
	var found []store.Event
	q.Until = last + 1
	for uint64(len(found)) < m.Limit {
		rows, err := ek.Storage.DB.Events(ctx, q)
		if err != nil {
			return err
		}
		if len(rows) > 0 {
			q.Until = rows[len(rows)-1].ID
		}
		full := len(rows) == q.Limit
		if at := slices.IndexFunc(rows, func(e store.Event) bool { return uint64(e.ID) <= m.After }); at >= 0 {
			rows, full = rows[:at], false
		}
		found = append(found, among(ek.selectVisible(ctx, rows), names)...)
		if !full {
			break
		}
	}
	found = found[:min(uint64(len(found)), m.Limit)]
	slices.Reverse(found)

	for page := range slices.Chunk(found, eventPage) {
		if err := out.Send(eventsPB(page)); err != nil {
			return err
		}
	}
	return nil
}

// names returns the machines that a request selects, including those below sub-overlords; nil means all.
func (ek *Keeper) names(ctx context.Context, m *apipb.EventsRequest) (names map[string]bool, unknown string, err error) {
	if (m.Target == "" || m.Target == "*") && m.Exclude == "" {
		return nil, "", nil
	}
	e, err := targets.ParseTarget(cmp.Or(m.Target, "*"), m.Exclude)
	if err != nil {
		return nil, "", err
	}
	groups, err := ek.targets.FindGroups(ctx, targets.GroupQuery{Names: e.Groups(), Freshness: targets.ByAsking})
	if err != nil {
		return nil, "", err
	}
	lists, err := ek.Storage.DB.EventMachines(ctx)
	if err != nil {
		return nil, "", err
	}
	known := slices.Clone(ek.Directory.Now().Names.List())
	for _, folded := range lists {
		if len(known) < call.MaxMachines {
			some, _ := target.Unfold(folded) // a sub-overlord may have sent anything
			known = append(known, some...)
		}
	}
	slices.Sort(known)
	known = caller.ViewOf(ctx).Select(policy.Names, slices.Compact(known))
	res, err := groups.Resolve(e, known)
	if err != nil {
		return nil, "", call.Errorf(call.Invalid, "%v", err)
	}
	names = make(map[string]bool)
	for _, n := range res.ListPossible().List() {
		names[n] = true
	}
	for former := range ek.Storage.FormerNames(func(name string) bool { return names[name] }) {
		if _, hasSuccessor := ek.Fleet.State(former); !hasSuccessor {
			names[former] = true
		}
	}
	found, err := e.Resolve(target.Env{Known: known, Group: groups.Get})
	return names, target.Fold(found.Unknown), err
}

func among(rows []store.Event, names map[string]bool) []store.Event {
	if names == nil {
		return rows
	}
	return slices.DeleteFunc(rows, func(e store.Event) bool {
		if e.Machines != "" {
			for name := range names {
				if target.Contains(e.Machines, name) {
					return false
				}
			}
		}
		return !names[e.Machine]
	})
}

func eventsPB(rows []store.Event) *apipb.EventsResponse {
	out := &apipb.EventsResponse{Events: make([]*apipb.Event, len(rows))}
	for i, r := range rows {
		out.Events[i] = eventPB(r)
	}
	return out
}
