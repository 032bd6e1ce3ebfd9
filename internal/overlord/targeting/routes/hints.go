package routes

import (
	"context"
	"maps"
	"path"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Hints explains what a target misses when an order does not use the map.
func (rt *Router) Hints(ctx context.Context, expr string, e *target.Expr, unknown []string) (out []string) {
	const most = 3
	for _, name := range unknown[:min(len(unknown), most)] {
		if text := rt.Hint(ctx, name); text != "" {
			out = append(out, name+": "+text)
		}
	}
	if expr == "*" {
		unheard := caller.ViewOf(ctx).Select(policy.Names, rt.Directory.Last().Unheard.List())
		if len(unheard) > 0 { // Their machines have no names yet.
			out = append(out, "'*' leaves out the machines below "+target.Fold(unheard)+"; add --delegate")
		}
	}
	below := rt.matchBelow(ctx, e).Without(nameset.Of(unknown...))
	return append(out, NameMachinesBelow(below)...)
}

// matchBelow returns the machines below sub-overlords that a target may match, by their last records.
func (rt *Router) matchBelow(ctx context.Context, e *target.Expr) nameset.Set {
	if len(rt.Fleet.Subs()) == 0 {
		return nameset.Set{}
	}
	d := rt.Directory.Last()
	return rt.matchByRecords(ctx, e, slices.DeleteFunc(slices.Clone(d.Names.List()), d.IsOwn))
}

func (rt *Router) matchByRecords(ctx context.Context, e *target.Expr, machines []string) nameset.Set {
	if len(machines) == 0 {
		return nameset.Set{}
	}
	found, _ := rt.targets.ResolveAmong(ctx, e, machines, targets.ByRecords) // The command reports an error itself.
	return found.ListPossible()
}

// NameMachinesBelow returns the hint for machines that a command without --delegate leaves out.
func NameMachinesBelow(names nameset.Set) []string {
	return targets.AddLeftOut(nil, "they are below sub-overlords", names, "add --delegate")
}

// nameLeftOut names the machines of the directory that a target matches, and that its answer by some routes lacks.
func (rt *Router) nameLeftOut(
	ctx context.Context, r *apipb.ResolveRequest, e *target.Expr, routes *directory.Routes, answer *apipb.ResolveResponse,
) (hints []string) {
	if routes.LeftOut != nil {
		found, _ := rt.targets.SelectIn(ctx, targets.QueryOf(r), targets.Scope{ // It has succeeded with the others.
			Index: routes.LeftOut.Index, Barred: routes.LeftOut.Barred.List(), IsRest: true,
			IsUsable: func(hop string) bool { return rt.targets.IsConnected(hop) && !target.Contains(answer.Silent, hop) },
		})
		missed := nameset.Of(slices.Concat(found.Names, found.Conflicts, found.Unjudged, found.Undecided)...).
			Without(nameset.Of(routes.Index.Names()...)).Without(unfoldAll(answer.Unknown))
		hints = targets.AddLeftOut(hints, "they are missing from the map", missed, "run: dominion map build --append")
	}

	d := rt.Directory.ReadClaims(rt.Directory.Last())
	byPlace := make(map[string][]string)
	for _, name := range rt.matchByRecords(ctx, e, d.ListRefused().List()).List() {
		for _, m := range d.ListRefusedPlaces(name) {
			byPlace[m.Via] = append(byPlace[m.Via], name)
		}
	}
	for _, via := range slices.Sorted(maps.Keys(byPlace)) {
		hints = append(hints, "left out, because they claim the name of another machine: "+
			phrase.ReadableNames(byPlace[via])+" below "+via+"; "+adviseOnRefused(d, byPlace[via], path.Base(via)))
	}
	return hints
}

// adviseOnRefused returns the next step for the refused machines of one site.
func adviseOnRefused(d directory.Claims, names []string, site string) string {
	for _, name := range names {
		if _, err := d.FindConfirmable(name, site); err == nil {
			return "to give " + name + " that name, with its labels, groups and rights, run: " +
				"dominion machines confirm " + name + " --site " + site
		}
	}
	return "see: dominion status"
}

// unfoldAll returns the names of some lists that this overlord has folded.
func unfoldAll(lists ...string) (all nameset.Set) {
	for _, folded := range lists {
		names, _ := target.Unfold(folded)
		all = all.With(names...)
	}
	return all
}

// Hint suggests what an unknown name may mean, or returns "".
func (rt *Router) Hint(ctx context.Context, name string) string {
	if text := rt.groupHint(ctx, name); text != "" {
		return text
	}
	if places := rt.Directory.Last().Find(name); len(places) > 0 && places[0].Via != "" {
		return "it is below " + places[0].Branch() + ": add --delegate"
	}
	return ""
}

func (rt *Router) groupHint(ctx context.Context, name string) string {
	if !caller.ViewOf(ctx).Has(policy.Names, name) {
		return "you have no rights on a machine of that name; see: dominion whoami"
	}
	if rt.targets.HasGroup(name) {
		return "it is a group; did you mean @" + name + "?"
	}
	if name == "all" {
		return "for all machines, use '*'"
	}
	return ""
}
