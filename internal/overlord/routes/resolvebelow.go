package routes

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/work/job"
	"dominion/target"
)

// ResolveByMap resolves an expression against the map. Names in conflict are listed separately, because no
// order may reach them through the map.
func (rt *Router) ResolveByMap(ctx context.Context, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	q := targets.QueryOf(r)
	e, c, err := rt.targets.Parse(q)
	if err != nil {
		return nil, err
	}
	cond, err := conditionOf(c)
	if err != nil {
		return nil, err
	}
	routes, err := rt.findRoutes(r.Map, mapchoice.Of(ctx))
	if err != nil {
		return nil, err
	}
	g := rt.newGroupsFinder(routes.Index)
	g.barred = routes.Barred.List()
	key := matchKey{r.Target, r.Exclude, routes.Index}
	plain := !q.Narrow && cond == nil && caller.ViewOf(ctx).HasAll(policy.Names)
	var m match
	found := false
	if plain {
		m, found = rt.matches.find(key)
	}
	if !found {
		if m, err = g.match(ctx, e, cond); err != nil {
			return nil, err
		}
		if plain && !e.UsesGroups() && len(r.Map) == 0 && max(m.count, m.unknownCount) <= maxScoped {
			rt.matches.add(key, m)
		}
	}
	out, err := rt.respond(m, g, r.Limit)
	if err != nil || len(r.Map) > 0 {
		return out, err
	}

	out.Hints = g.nameLeftOut(ctx, e, cond, routes, m)
	unheard := caller.ViewOf(ctx).Select(policy.Names, rt.Directory.Last().Unheard.List())
	if len(unheard) > 0 && strings.ContainsAny(q.Target, "*?@") {
		out.Hints = append(out.Hints, "the machines below "+phrase.ReadableNames(unheard)+" are not known yet")
	}
	return out, nil
}

// respond returns the answer for a match that g has found, unless it has more machines than limit.
func (rt *Router) respond(m match, g *groupsFinder, limit uint64) (*apipb.ResolveResponse, error) {
	if err := targets.CheckLimit(limit, m.count); err != nil {
		return nil, err
	}
	return &apipb.ResolveResponse{
		Names: m.names, Count: uint64(m.count), Unknown: m.unknown, UnknownCount: uint64(m.unknownCount),
		UsesGroups: m.usedGroups, TimeMs: apipb.Millis(time.Now()), Guard: uint64(rt.Config.Guard), Conflicts: m.conflicts, Silent: target.Fold(g.silent()),
		Unjudged: m.unjudged, UnjudgedCount: uint64(m.unjudgedCount),
		LabelHints: g.advice.List(), WhereMistakes: g.advice.Mistakes,
	}, nil
}

// match resolves an expression against the map and, if cond is set, keeps the machines that satisfy it.
func (g *groupsFinder) match(ctx context.Context, e *target.Expr, cond *condition) (match, error) {
	if e.UsesGroups() || cond != nil {
		if err := g.gather(ctx, e.Groups(), cond); err != nil {
			return match{}, err
		}
	}
	if g.view = caller.ViewOf(ctx); len(g.mute) > 0 {
		isVisible := findVisible(ctx, g.ix)
		maps.DeleteFunc(g.mute, func(hop string, _ bool) bool { return !isVisible(hop) })
	}
	g.barred = g.view.Select(policy.Names, g.barred)
	env := target.Env{Known: g.view.Select(policy.Names, g.ix.Names()), Group: g.group}
	res, err := g.rt.Directory.Last().Resolve(e, env)
	if err != nil {
		return match{}, call.Errorf(call.Invalid, "%v%s", err, g.silentSuffix(err))
	}
	for group := range g.below { // The sub-overlords have a group of that name, and decide for their machines.
		delete(g.undecided, group)
	}
	groupAdvice := g.undecided.Advise(e, env, res.Names)
	conflicts, err := g.conflicts(e, res.Names)
	if err != nil {
		return match{}, err
	}
	names, unknown := nameset.Subtract(res.Names, conflicts), nameset.Subtract(res.Unknown, conflicts)
	var unjudged []string
	if cond != nil {
		if err := targets.CheckFactsReadable(ctx, names); err != nil {
			return match{}, err
		}
		if g.advice, err = g.rt.targets.CheckLabels(ctx, cond.Expr, g.mayKnowLabel); err != nil {
			return match{}, err
		}
		if names, unjudged, err = g.judge(ctx, cond, names); err != nil {
			return match{}, err
		}
		// Names in conflict get no orders, so no overlord judges them.
		unjudged, conflicts = slices.Concat(unjudged, conflicts), nil
		slices.Sort(unjudged)
		res.UsedGroups = res.UsedGroups || len(cond.refs) > 0
	}
	if doubtful := g.findDoubtful(e, names); len(doubtful) > 0 { // An order counts them as unreachable.
		names = nameset.Subtract(names, doubtful)
		unknown, unjudged = nameset.Sort(append(unknown, doubtful...)), nameset.Sort(append(unjudged, doubtful...))
	}
	g.advice.Add(groupAdvice)
	return match{
		names: target.Fold(names), unknown: target.Fold(unknown), conflicts: target.Fold(conflicts), count: len(names), unknownCount: len(unknown),
		usedGroups: res.UsedGroups, unjudged: target.Fold(unjudged), unjudgedCount: len(unjudged),
	}, nil
}

// findDoubtful returns those of the matched machines that a silent sub-overlord may have in an excluded group. Work
// for them could run when it returns.
func (g *groupsFinder) findDoubtful(e *target.Expr, matched []string) []string {
	if g.onlyLists || len(g.mute) == 0 || !e.UsesGroups() {
		return nil
	}

	var behind []string
	routing := g.ix.Routes(matched, g.usable)
	for _, b := range routing.Behind {
		routing.Paths = append(routing.Paths, g.ix.Ways(b.Name)[0])
	}
	for _, way := range routing.Paths {
		if slices.ContainsFunc(way[:len(way)-1], func(hop string) bool { return g.mute[hop] }) {
			behind = append(behind, way[len(way)-1])
		}
	}
	sure, _ := e.Resolve(target.Env{Known: matched, Group: func(name string) ([]string, bool) { // Each group exists.
		members, _ := g.group(name)
		return slices.Concat(members, behind), true
	}})
	return nameset.Subtract(nameset.Sort(behind), sure.Names)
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

// Clashing returns the names that are not routed because machines with different keys share them.
func (rt *Router) Clashing(r *apipb.CallRequest, names []string) []string {
	if !r.Delegate || len(names) == 0 {
		return nil
	}
	routes, err := rt.findRoutes(r.Map, "")
	if err != nil { // ScopeOf has reported it.
		return nil
	}
	isRouted := func(name string) bool { return !routes.Barred.Has(name) }
	return append(routes.Index.Unrouted(names), slices.DeleteFunc(slices.Clone(names), isRouted)...)
}

// conflicts returns the unrouted names that e matches, sorted; matched holds its matches in the map.
func (g *groupsFinder) conflicts(e *target.Expr, matched []string) ([]string, error) {
	out := g.ix.Unrouted(matched)
	if len(g.barred) > 0 {
		res, err := e.Resolve(target.Env{Known: g.barred, Group: g.group})
		if err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
		out = append(out, res.Names...)
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}
