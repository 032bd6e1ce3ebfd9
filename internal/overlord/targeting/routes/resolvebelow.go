package routes

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/work/job"
	"dominion/target"
)

// ResolveByMap has a target resolved among the machines of the map. Names in conflict are listed separately, because
// no order may reach them through the map.
func (rt *Router) ResolveByMap(ctx context.Context, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	q := targets.QueryOf(r)
	e, cond, err := rt.targets.Parse(q)
	if err != nil {
		return nil, err
	}
	routes, err := rt.findRoutes(r.Map, mapchoice.Of(ctx))
	if err != nil {
		return nil, err
	}

	key := matchKey{r.Target, r.Exclude, routes.Index}
	isPattern := !q.Narrow && cond == nil && !e.UsesGroups()
	isShared := isPattern && len(r.Map) == 0 && caller.ViewOf(ctx).HasAll(policy.Names)
	var out *apipb.ResolveResponse
	if isShared {
		out, _ = rt.matches.find(key)
	}
	if out == nil {
		scope := targets.Scope{Index: routes.Index, Barred: routes.Barred.List(), IsUsable: rt.targets.IsConnected}
		found, err := rt.targets.SelectIn(ctx, q, scope)
		if err != nil {
			return nil, err
		}
		out = found.Describe()
		if isShared && max(out.Count, out.UnknownCount) <= maxScoped {
			rt.matches.add(key, out)
		}
	}

	out, err = rt.targets.Respond(out, r.Limit)
	if err != nil || len(r.Map) > 0 {
		return out, err
	}
	out.Hints = append(out.Hints, rt.nameLeftOut(ctx, r, e, routes, out)...)
	unheard := caller.ViewOf(ctx).Select(policy.Names, rt.Directory.Last().Unheard.List())
	if len(unheard) > 0 && strings.ContainsAny(q.Target, "*?@") {
		out.Hints = append(out.Hints, "the machines below "+phrase.ReadableNames(unheard)+" are not known yet")
	}
	return out, nil
}

// ScopeOf returns the machines of an order and, if it uses the map, the routes to them.
func (rt *Router) ScopeOf(r *apipb.CallRequest) (job.Whom, *job.Scope, error) {
	var ix *delegation.Index
	if r.Delegate {
		routes, err := rt.findRoutes(r.Map, "")
		if err != nil {
			return job.Whom{}, nil, err
		}
		ix = routes.Index
	}
	return rt.scopes.of(scopeKey{names: r.Names, index: ix}, func() (w job.Whom, err error) {
		if w.Names, err = target.Unfold(r.Names); err != nil {
			return w, call.Errorf(call.Invalid, "names: %v", err)
		}
		if ix != nil {
			w.Reach = ix.Reach(rt.Config.Name, w.Names)
		}
		return w, nil
	})
}

// ExplainUnknown looks at the names that an order leaves out. clashing has those that are not routed because machines
// with different keys share them. undecided has those that have a route, so that only their site's word was missing.
func (rt *Router) ExplainUnknown(r *apipb.CallRequest, names []string) (clashing []string, undecided nameset.Set) {
	if !r.Delegate || len(names) == 0 {
		return nil, undecided
	}
	routes, err := rt.findRoutes(r.Map, "")
	if err != nil { // ScopeOf has reported it.
		return nil, undecided
	}

	isRouted := func(name string) bool { return !routes.Barred.Has(name) }
	clashing = append(routes.Index.Unrouted(names), slices.DeleteFunc(slices.Clone(names), isRouted)...)
	isUnmapped := func(name string) bool { return !routes.Index.Has(name) }
	return clashing, nameset.Of(slices.DeleteFunc(slices.Clone(names), isUnmapped)...)
}
