package routes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/groupsource"
	"dominion/internal/overlord/targets"
	"dominion/internal/wire/session"
	"dominion/target"
)

const maxMembers = 256 << 10 // bytes of group members that are sent with a condition

// matchBelow judges this overlord's machines by the condition of a session.groups request, using the facts,
// labels and groups known here. It adds these labels and members to in, for the overlords below.
func (rt *Router) matchBelow(ctx context.Context, in *session.GroupsArgs) *session.MatchResult {
	if in.Where == "" {
		return nil
	}
	cond, err := rt.targets.Conditions.Compile(in.Where)
	if err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	members, err := rt.unitedMembers(ctx, cond, in.Members)
	if err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	in.Members = make(map[string]string, len(members))
	for text, names := range members {
		in.Members[text] = target.Fold(names)
	}
	above, err := unfoldLabels(in.Labels)
	if err == nil {
		in.Labels, err = rt.foldLabels(cond, above)
	}
	if err != nil {
		in.Where = "" // Without the labels, the overlords below would judge wrongly.
		return &session.MatchResult{Problem: err.Error()}
	}
	v, err := rt.targets.Judge(ctx, cond, rt.Fleet.Names(), members, above)
	if err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	return &session.MatchResult{
		Names: target.Fold(v.Fit), Unjudged: target.Fold(v.Unjudged), Labels: rt.listKnownLabels(cond),
		Packages: v.Packages, IgnoresRelease: true, Doubts: foldDoubts(v.Doubts),
	}
}

// unitedMembers merges the local members of a condition's groups with the folded ones from the parent.
func (rt *Router) unitedMembers(ctx context.Context, cond *where.Expr, above map[string]string) (map[string][]string, error) {
	texts, err := targets.GroupRefs(cond)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]string, len(texts))
	room := call.MaxMachines // names from above, in all
	for text, ref := range texts {
		names, err := target.Unfold(above[text])
		if room -= len(names); room < 0 {
			return nil, call.Errorf(call.TooMany, "the members of the groups are more than %d", call.MaxMachines)
		}
		if err != nil {
			return nil, call.Errorf(call.Invalid, "members of %q: %v", ref, err)
		}
		own, err := rt.membersBelow(ctx, ref)
		if err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			return nil, err
		}
		names = slices.Concat(names, own)
		slices.Sort(names)
		out[text] = slices.Compact(names)
	}
	return out, nil
}

// condition is a compiled --where condition for the machines of a map.
type condition struct {
	*where.Expr
	refs map[string]string // the groups that it names, keyed by their text in it
}

// conditionOf wraps e; nil stays nil.
func conditionOf(e *where.Expr) (*condition, error) {
	if e == nil {
		return nil, nil //nolint:nilnil // there is none, as its doc says
	}
	texts, err := targets.GroupRefs(e)
	if err != nil {
		return nil, err
	}
	return &condition{e, texts}, nil
}

// question builds the session.groups request for the named groups and for those of the condition.
func (g *groupsFinder) question(ctx context.Context, names []string, cond *condition) (session.GroupsArgs, error) {
	args := session.GroupsArgs{Names: names, Hops: 1}
	if cond == nil {
		return args, nil
	}
	args.Where = cond.String()
	args.Members = make(map[string]string, len(cond.refs))
	size := 0
	for text, ref := range cond.refs {
		args.Names = append(args.Names, ref)
		own, _, err := g.rt.targets.FindMembers(ctx, ref, slices.Concat(g.rt.Fleet.Names(), g.ix.Names()))
		switch {
		case errors.Is(err, groupsource.ErrNoGroup):
			continue // a sub-overlord may know the group
		case err != nil:
			return args, err
		}
		args.Members[text] = target.Fold(own)
		if size += len(args.Members[text]); size > maxMembers {
			return args, call.Errorf(call.TooMany, "--where: the members of its groups take more than %d bytes; name them in the target, as in @%s", maxMembers, ref)
		}
	}
	slices.Sort(args.Names)
	args.Names = slices.Compact(args.Names)
	var err error
	args.Labels, err = g.rt.foldLabels(cond.Expr, nil)
	return args, err
}

// verdicts are one overlord's results of a condition for its machines.
type verdicts struct {
	fit, unjudged  []string // sorted
	doubts         where.Doubts
	ignoresRelease bool
}

// takeMatch records the verdicts of the overlord at a path of the map on its own machines.
func (g *groupsFinder) takeMatch(at delegation.Path, m *session.MatchResult, room *int) error {
	switch {
	case !g.asked:
		return nil
	case m == nil:
		return fmt.Errorf("%w: it does not know conditions; its version is older", errGroups)
	case m.Problem != "":
		return fmt.Errorf("it did not evaluate the condition: %.300s", m.Problem)
	}
	v := verdicts{ignoresRelease: m.IgnoresRelease}
	for _, l := range []struct {
		folded string
		to     *[]string
	}{{m.Names, &v.fit}, {m.Unjudged, &v.unjudged}} {
		names, err := target.Unfold(l.folded)
		if err != nil {
			return fmt.Errorf("%w: match: %v", errGroups, err)
		}
		if *room -= len(names); *room < 0 {
			return fmt.Errorf("%w: more than %d names", errGroups, call.MaxMachines)
		}
		*l.to = names
	}
	v.doubts = unfoldDoubts(m.Doubts, room)
	g.verdicts[at.String()] = v
	g.notePackages(m.Packages)
	for _, known := range m.Labels {
		g.labelsBelow[known] = true
	}
	return nil
}

func (g *groupsFinder) notePackages(seen where.SeenPackages) {
	for name, hasEpoch := range seen {
		g.packages[name] = g.packages[name] || hasEpoch
	}
}

// judge returns the machines that satisfy a condition and those that cannot be judged, both sorted. Each
// machine is judged by the overlord directly above it.
func (g *groupsFinder) judge(ctx context.Context, cond *condition, names []string) (fit, unjudged []string, err error) {
	members := make(map[string][]string, len(cond.refs))
	for text, ref := range cond.refs {
		list, ok := g.group(ref)
		if !ok {
			return nil, nil, call.Errorf(call.Invalid, "--where: there is no group %q; groups: dominion group list%s", ref, g.silentSuffix(target.ErrGroup))
		}
		members[text] = list
	}
	routing := g.ix.Routes(names, g.usable)
	var own []string
	for _, p := range routing.Paths {
		name := p[len(p)-1]
		v, heard := g.verdicts[p[:len(p)-1].String()]
		switch _, unsure := slices.BinarySearch(v.unjudged, name); {
		case len(p) == 1, g.decidesAlone(cond, name):
			own = append(own, name)
		case !heard || unsure:
			unjudged = append(unjudged, name)
		default:
			if _, is := slices.BinarySearch(v.fit, name); is {
				fit = append(fit, name)
			}
		}
	}
	for _, b := range routing.Behind {
		if b.Hop == b.Name || g.decidesAlone(cond, b.Name) { // The facts of a local machine are stored here.
			own = append(own, b.Name)
		} else {
			unjudged = append(unjudged, b.Name)
		}
	}
	unjudged = slices.Concat(unjudged, routing.Conflicts)
	slices.Sort(own)
	here, err := g.rt.targets.Judge(ctx, cond.Expr, own, members, nil)
	if err != nil {
		return nil, nil, err
	}
	g.notePackages(here.Packages)
	g.adviseOnCondition(cond, routing.Paths, here.Doubts)
	fit, unjudged = slices.Concat(fit, here.Fit), slices.Concat(unjudged, here.Unjudged)
	slices.Sort(fit)
	slices.Sort(unjudged)
	return slices.Compact(fit), slices.Compact(unjudged), nil
}

// sourcesOf finds this overlord's members of the named groups. A missing group is no error, because another overlord
// may have it.
func (g *groupsFinder) sourcesOf(ctx context.Context, names []string) error {
	g.undecided = make(targets.Undecided)
	for _, name := range names {
		members, undecided, err := g.rt.targets.FindMembers(ctx, name, g.ix.Names())
		if err == nil {
			g.sourced[name], g.undecided[name] = members, undecided
		} else if !errors.Is(err, groupsource.ErrNoGroup) {
			return err
		}
	}
	return nil
}
