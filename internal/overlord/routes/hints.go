package routes

import (
	"context"

	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/directory"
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
		if subs := rt.Directory.Last().ListVisibleSubs(caller.ViewOf(ctx)); len(subs) > 0 {
			out = append(out, "'*' leaves out the machines below "+target.Fold(subs)+"; for the whole fleet add --delegate")
		}
		return out
	}
	below := rt.targets.MatchBelow(ctx, e).Without(nameset.Of(unknown...))
	return addLeftOut(out, "they are below sub-overlords", below, "add --delegate")
}

func addLeftOut(hints []string, why string, names nameset.Set, next string) []string {
	if names.Len() == 0 {
		return hints
	}
	return append(hints, "left out, because "+why+": "+phrase.ReadableNames(names.List())+"; "+next)
}

// nameLeftOut names the machines of the directory that a target matches, and that its match m by some routes lacks.
func (g *groupsFinder) nameLeftOut(
	ctx context.Context, e *target.Expr, cond *condition, routes *directory.Routes, m match,
) (hints []string) {
	d, view := g.rt.Directory.Last(), caller.ViewOf(ctx)
	if routes.LeftOut != nil {
		rest := g.rt.newGroupsFinder(routes.LeftOut.Index)
		rest.below, rest.labelsBelow, rest.barred = g.below, g.labelsBelow, routes.LeftOut.Barred.List()
		rest.usable = func(hop string) bool { return g.usable(hop) && !g.mute[hop] }
		found, _ := rest.match(ctx, e, cond) // It has succeeded with the other machines.
		missed := unfoldAll(found.names, found.conflicts, found.unjudged).
			Without(nameset.Of(routes.Index.Names()...)).Without(unfoldAll(m.unknown))
		hints = addLeftOut(hints, "the map lacks them", missed, "run: dominion map build --append")
	}

	refused, _ := e.Resolve(target.Env{Known: view.Select(policy.Names, d.ListRefused().List()), Group: g.group})
	return addLeftOut(hints, "they claim the name of another machine", nameset.Of(refused.Names...),
		"see: dominion status")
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
		return "you have no right on a machine of that name; see: dominion whoami"
	}
	if _, fixed := rt.Storage.Group(name); fixed || rt.Storage.LiveGroup(name) != nil {
		return "it is a group; did you mean @" + name + "?"
	}
	if name == "all" {
		return "for all machines, write '*'"
	}
	return ""
}
