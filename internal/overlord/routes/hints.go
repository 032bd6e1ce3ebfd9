package routes

import (
	"context"
	"slices"
	"strings"

	"dominion/delegation"
	"dominion/internal/overlord/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Hints explains what a target misses when an order does not use the map.
func (rt *Router) Hints(ctx context.Context, expr string, unknown []string) (out []string) {
	const most = 3
	for _, name := range unknown[:min(len(unknown), most)] {
		if text := rt.Hint(ctx, name); text != "" {
			out = append(out, name+": "+text)
		}
	}
	if expr == "*" {
		if subs := rt.ListVisibleSubs(ctx); len(subs) > 0 {
			out = append(out, "'*' leaves out the machines below "+target.Fold(subs)+"; for the whole fleet add --delegate")
		}
	}
	return out
}

// HintBelow names a machine below a sub-overlord that a target would match by the map, if there is one.
func (rt *Router) HintBelow(ctx context.Context, e *target.Expr) []string {
	ix, err := rt.fleetIndex()
	if err != nil {
		return nil
	}
	known := caller.ViewOf(ctx).Select(policy.Names, ix.Names())
	found, err := e.Resolve(target.Env{Known: known, Group: rt.Storage.Group})
	if err != nil { // A group that is not fixed would need questions to the sub-overlords.
		return nil
	}
	for _, name := range found.Names {
		if way, ok := ix.Route(name); ok && len(way) > 1 {
			return []string{name + " is below " + way[0] + ": add --delegate"}
		}
	}
	return nil
}

// hintAtStaleMap names what a target would match if the map were built again, as far as this overlord knows without
// asking. unknown has the folded names that the order reports as missing anyway.
func (rt *Router) hintAtStaleMap(ctx context.Context, expr string, e *target.Expr, unknown string) (out []string) {
	const fix = "; run: dominion map build --append"
	m, ix, err := rt.knownMap()
	if err != nil || ix == nil || e.UsesGroups() { // A group's members are reported by their names.
		return nil
	}
	view := caller.ViewOf(ctx)

	lacking := rt.listUnmapped(ix)
	if len(lacking) > 0 {
		found, _ := e.Resolve(target.Env{Known: view.Select(policy.Names, lacking)}) // The map has resolved it.
		reported, _ := target.Unfold(unknown)                                        // They were just folded.
		slices.Sort(reported)
		if missed := nameset.Subtract(found.Names, reported); len(missed) > 0 {
			out = append(out, "left out, because the map lacks them: "+phrase.ReadableNames(missed)+fix)
		}
	}

	if !strings.ContainsAny(expr, "*?") { // A pattern may match machines whose names are unknown here.
		return out
	}
	var lost []string
	for _, n := range m.Self.Below {
		if n.Overlord && n.Life == delegation.Silent && len(n.Below) == 0 && rt.Fleet.Session(n.Name) != nil {
			lost = append(lost, n.Name)
		}
	}
	if lost = view.Select(policy.Names, lost); len(lost) > 0 {
		out = append(out, "left out, because the map lacks them: the machines below "+phrase.ReadableNames(lost)+fix)
	}
	return out
}

// listUnmapped returns the connected machines that a map lacks, sorted. An offline one may have been left out on
// purpose, with --onlyalive.
func (rt *Router) listUnmapped(ix *delegation.Index) (names []string) {
	at, isMapped := 0, false
	for _, name := range rt.Fleet.Names() {
		if at, isMapped = target.Seek(ix.Names(), name, at); !isMapped && rt.Fleet.Session(name) != nil {
			names = append(names, name)
		}
	}
	return nameset.Subtract(names, rt.barredNames())
}

// Hint suggests what an unknown name may mean, or returns "".
func (rt *Router) Hint(ctx context.Context, name string) string {
	if text := rt.groupHint(ctx, name); text != "" {
		return text
	}
	if ix, err := rt.fleetIndex(); err == nil {
		if way, ok := ix.Route(name); ok && len(way) > 1 {
			return "it is below " + way[0] + ": add --delegate"
		}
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

// ListVisibleSubs returns the direct sub-overlords that the caller may know, by the map.
func (rt *Router) ListVisibleSubs(ctx context.Context) []string {
	subs := rt.Fleet.Subs()
	if len(subs) == 0 || caller.ViewOf(ctx).HasAll(policy.Names) {
		return subs
	}
	ix, err := rt.fleetIndex()
	if err != nil {
		return nil
	}
	isVisible := findVisible(ctx, ix)
	return slices.DeleteFunc(slices.Clone(subs), func(name string) bool { return !isVisible(name) })
}
