package routes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/groupsource"
	"dominion/internal/overlord/subquery"
	"dominion/internal/overlord/targets"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// groupsTime limits the silence of a sub-overlord, so that the operator has an answer within 5 s.
const groupsTime = 4500 * time.Millisecond

// errGroups is wrapped by every error about an answer to session.groups.
var errGroups = errors.New("not an answer about groups")

// GroupsBelow answers the parent's session.groups with the group members known here and further below.
func (rt *Router) GroupsBelow(ctx context.Context, args []byte) (session.GroupsResult, error) {
	var in session.GroupsArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return session.GroupsResult{}, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.Names) > session.MaxGroups || in.Hops < 0 || subquery.CheckDepth(in.Hops) != nil {
		return session.GroupsResult{}, call.Errorf(call.Invalid, "a question about %d groups that went through %d overlords; at most %d and %d are allowed",
			len(in.Names), in.Hops, session.MaxGroups, call.MaxHops)
	}
	out, size := session.GroupsResult{Groups: make(map[string]string)}, 0
	for _, asked := range in.Names {
		name, err := target.GroupRef(asked)
		if err != nil {
			return session.GroupsResult{}, call.Errorf(call.Invalid, "%v", err)
		}
		members, err := rt.membersBelow(ctx, name)
		switch {
		case errors.Is(err, groupsource.ErrNoGroup):
			continue
		case err != nil:
			return session.GroupsResult{}, err
		}
		folded := target.Fold(members)
		if size += len(name) + len(folded) + 16; size > session.MaxGroupsAnswer/2 {
			return session.GroupsResult{}, call.Errorf(call.TooMany, "the members of these groups take more than %d bytes", session.MaxGroupsAnswer/2)
		}
		out.Groups[name] = folded
	}
	match := rt.matchBelow(ctx, &in)
	if out.Match = match; match != nil {
		for _, d := range match.Doubts {
			size += len(d.Subject) + len(d.Machines)
		}
		if size += len(match.Names) + len(match.Unjudged) + len(match.Problem); size > session.MaxGroupsAnswer/2 {
			return session.GroupsResult{}, call.Errorf(call.TooMany, "the names of machines take more than %d bytes", session.MaxGroupsAnswer/2)
		}
	}
	in.Hops++
	answers, silent := rt.askGroups(ctx, rt.Fleet.Subs(), in)
	out.Below, silent = answersThatFit(answers, silent, session.MaxGroupsAnswer-size-size/8-1<<16)
	out.Silent = target.Fold(silent)
	return out, nil
}

// answersThatFit keeps the answers that fit in room bytes and adds the other hops to silent. It takes the
// shortest first, so that a long answer displaces no other.
func answersThatFit(answers []groupsAnswer, silent []string, room int) (map[string]session.GroupsResult, []string) {
	slices.SortStableFunc(answers, func(a, b groupsAnswer) int { return a.size - b.size })
	out := make(map[string]session.GroupsResult, len(answers))
	for _, a := range answers {
		if room -= a.size + len(a.hop) + 16; room < 0 {
			silent = append(silent, a.hop)
			continue
		}
		out[a.hop] = a.result
	}
	return out, silent
}

// groupsAnswer is a sub-overlord's answer to session.groups.
type groupsAnswer struct {
	hop    string
	result session.GroupsResult
	size   int // bytes as received
}

// askGroups queries the hops in parallel, once each, with a slightly shorter timeout than ctx has. It
// returns those that failed or timed out as silent.
func (rt *Router) askGroups(ctx context.Context, hops []string, args session.GroupsArgs) (answers []groupsAnswer, silent []string) {
	body, err := json.Marshal(args)
	if err != nil || subquery.CheckDepth(args.Hops) != nil {
		return nil, hops
	}

	var mu sync.Mutex
	subquery.AskEach(ctx, groupsTime, slices.Values(hops), func(ctx context.Context, hop string) {
		a, err := rt.askHopForGroups(ctx, hop, body)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			rt.Log.Warn("a sub-overlord did not report the members of its groups", "machine", hop, "error", err)
			silent = append(silent, hop)
			return
		}
		answers = append(answers, a)
	})
	return answers, silent
}

func (rt *Router) askHopForGroups(ctx context.Context, hop string, args []byte) (groupsAnswer, error) {
	b, err := subquery.AskHop(ctx, rt.Core, hop, session.MethodGroups, args)
	if err != nil {
		return groupsAnswer{}, err
	}
	r, err := decodeGroups(b)
	return groupsAnswer{hop: hop, result: r, size: len(b)}, err
}

// decodeGroups decodes an answer to session.groups and checks its names and depth. Errors wrap errGroups.
func decodeGroups(b []byte) (session.GroupsResult, error) {
	var r session.GroupsResult
	if len(b) > session.MaxGroupsAnswer {
		return r, fmt.Errorf("%w: %d bytes are more than %d", errGroups, len(b), session.MaxGroupsAnswer)
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return session.GroupsResult{}, fmt.Errorf("%w: %v", errGroups, err)
	}
	if err := checkGroups(r, 1); err != nil {
		return session.GroupsResult{}, err
	}
	return r, nil
}

func checkGroups(r session.GroupsResult, depth int) error {
	if depth > call.MaxHops {
		return fmt.Errorf("%w: more than %d levels of overlords", errGroups, call.MaxHops)
	}
	for name := range r.Groups {
		if low, err := target.GroupRef(name); err != nil || low != name {
			return fmt.Errorf("%w: %.80q is not a group", errGroups, name)
		}
	}
	for hop, below := range r.Below {
		if low, err := call.ParseName(hop); err != nil || low != hop {
			return fmt.Errorf("%w: %.80q is not an overlord", errGroups, hop)
		}
		if err := checkGroups(below, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// groupsFinder combines the group members known to this overlord and to the sub-overlords of a map. A
// sub-overlord's answer counts only for the machines that the map routes through it.
type groupsFinder struct {
	rt     *Router
	ix     *delegation.Index
	usable func(hop string) bool // passed to delegation.Index.Routes
	barred []string              // names in conflict, which the map may lack; sorted
	below  map[string][]string   // members that sub-overlords know, by group
	mute   map[string]bool       // sub-overlords that did not answer

	sourced  map[string][]string // this overlord's members, by group
	asked    bool                // the query included a condition
	verdicts map[string]verdicts // on the condition, by the overlord's path

	onlyLists   bool            // onlyLists reports whether the machines are only shown or pinged.
	view        *policy.View    // It limits the groups to what the caller may know.
	labelsBelow map[string]bool // Sub-overlords know these labels of the condition.
	packages    where.SeenPackages
	advice      where.Advice
	undecided   targets.Undecided
}

// newGroupsFinder returns a finder for a map. Until gather runs, it knows no group.
func (rt *Router) newGroupsFinder(ix *delegation.Index) *groupsFinder {
	return &groupsFinder{
		rt: rt, ix: ix, usable: func(hop string) bool { return rt.Fleet.Session(hop) != nil },
		below: make(map[string][]string), mute: make(map[string]bool), sourced: make(map[string][]string), verdicts: make(map[string]verdicts),
		labelsBelow: make(map[string]bool), packages: make(where.SeenPackages),
	}
}

// gather queries the map's sub-overlords about the named groups and, if it is set, about cond.
func (g *groupsFinder) gather(ctx context.Context, names []string, cond *condition) error {
	args, err := g.question(ctx, names, cond)
	if err != nil {
		return err
	}
	if names = args.Names; cond != nil {
		g.asked = true
	}
	if err := g.sourcesOf(ctx, names); err != nil {
		return err
	}
	if len(names) > session.MaxGroups {
		return call.Errorf(call.Invalid, "the target names %d groups; at most %d are allowed", len(names), session.MaxGroups)
	}
	answers, silent := g.rt.askGroups(ctx, g.hops(), args)
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		return err
	}
	for _, hop := range silent {
		g.mute[hop] = true
	}
	for _, a := range answers {
		room := call.MaxMachines
		g.take(names, delegation.Path{a.hop}, a.result, &room)
	}
	return nil
}

// hops returns the connected direct sub-overlords that lead to machines, and marks the others as mute.
func (g *groupsFinder) hops() []string {
	routing := g.ix.Routes(g.ix.Names(), g.usable)
	hops := make(map[string]bool)
	for _, p := range routing.Paths {
		if len(p) > 1 {
			hops[p[0]] = true
		}
	}
	for _, b := range routing.Behind {
		if b.Hop != b.Name {
			g.mute[b.Hop] = true
		}
	}
	return slices.Sorted(maps.Keys(hops))
}

// take merges the answer of the overlord at a path of the map, and the answers from below it. room is the
// number of names that they may still add.
func (g *groupsFinder) take(asked []string, at delegation.Path, r session.GroupsResult, room *int) {
	err := g.takeOwn(asked, at, r, room)
	if err == nil {
		err = g.takeMatch(at, r.Match, room)
	}
	if err != nil {
		g.rt.Log.Warn("a sub-overlord did not report the members of its groups", "machine", at.String(), "error", err)
		g.mute[at[len(at)-1]] = true
	}
	for _, hop := range slices.Sorted(maps.Keys(r.Below)) {
		if place, ok := g.at(at, hop); ok {
			g.take(asked, place, r.Below[hop], room)
		}
	}
}

// takeOwn merges one overlord's groups, all or nothing. It skips machines that are not routed through it.
func (g *groupsFinder) takeOwn(asked []string, at delegation.Path, r session.GroupsResult, room *int) error {
	fresh := make(map[string][]string)
	for _, name := range asked {
		folded, ok := r.Groups[name]
		if !ok {
			continue
		}
		members, err := target.Unfold(folded)
		if err != nil {
			return fmt.Errorf("%w: group %s: %v", errGroups, name, err)
		}
		if len(members) > *room {
			return fmt.Errorf("%w: more than %d names", errGroups, call.MaxMachines)
		}
		*room -= len(members)
		fresh[name] = nil // the group exists there, even if it is empty
		routing := g.ix.Routes(members, g.usable)
		for _, p := range routing.Paths {
			if len(p) > len(at) && slices.Equal(p[:len(at)], at) {
				fresh[name] = append(fresh[name], p[len(p)-1])
			}
		}
		// Names in conflict get no orders, but are reported.
		fresh[name] = append(fresh[name], routing.Conflicts...)
		for _, m := range routing.Unknown {
			if _, is := slices.BinarySearch(g.barred, m); is {
				fresh[name] = append(fresh[name], m)
			}
		}
	}
	silent, err := target.Unfold(r.Silent)
	if err != nil {
		return fmt.Errorf("%w: silent: %v", errGroups, err)
	}
	for _, hop := range silent {
		if _, ok := g.at(at, hop); ok {
			g.mute[hop] = true
		}
	}
	for name, members := range fresh {
		g.below[name] = append(g.below[name], members...)
	}
	return nil
}

// at returns the path of hop below another overlord, and whether the map has it there.
func (g *groupsFinder) at(above delegation.Path, hop string) (delegation.Path, bool) {
	place := append(slices.Clone(above), hop)
	return place, slices.ContainsFunc(g.ix.Ways(hop), func(p delegation.Path) bool { return slices.Equal(p, place) })
}

// group returns the members of a group, for target.Env.
func (g *groupsFinder) group(name string) ([]string, bool) { return g.view.Groups(g.wholeGroup)(name) }

func (g *groupsFinder) wholeGroup(name string) ([]string, bool) {
	own, here := g.sourced[name]
	below, there := g.below[name]
	return slices.Concat(own, below), here || there
}

// silent returns the sub-overlords that gave no usable answer.
func (g *groupsFinder) silent() []string { return slices.Sorted(maps.Keys(g.mute)) }

// silentSuffix returns a suffix for the error about an unknown group, if some sub-overlords did not answer.
func (g *groupsFinder) silentSuffix(err error) string {
	if !errors.Is(err, target.ErrGroup) || len(g.mute) == 0 {
		return ""
	}
	return fmt.Sprintf(" (and %s did not say whether it is known there)", target.Fold(g.silent()))
}
