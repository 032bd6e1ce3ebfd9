package targets

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/wire/session"
	"dominion/target"
)

// GroupsBelow answers the parent's session.groups with the group members known here and further below.
func (tr *Resolver) GroupsBelow(ctx context.Context, args []byte) (session.GroupsResult, error) {
	var in session.GroupsArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return session.GroupsResult{}, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if len(in.Names) > session.MaxGroups || in.Hops < 0 || subquery.CheckDepth(in.Hops) != nil {
		return session.GroupsResult{}, call.Errorf(call.Invalid, "the request names %d groups and passed through %d "+
			"overlords; the limits are %d groups and %d overlords",
			len(in.Names), in.Hops, session.MaxGroups, call.MaxHops)
	}
	if err := tr.Records.TakeBackIfLost(ctx); err != nil {
		return session.GroupsResult{}, err
	}
	out, size := session.GroupsResult{Groups: make(map[string]string)}, 0
	for _, asked := range in.Names {
		name, err := target.GroupRef(asked)
		if err != nil {
			return session.GroupsResult{}, call.Errorf(call.Invalid, "%v", err)
		}
		members, err := tr.membersBelow(ctx, name)
		switch {
		case errors.Is(err, groupsource.ErrNoGroup):
			continue
		case err != nil:
			return session.GroupsResult{}, err
		}
		folded := target.Fold(members)
		if size += len(name) + len(folded) + 16; size > session.MaxGroupsAnswer/2 {
			return session.GroupsResult{}, call.Errorf(call.TooMany, "the member lists of these groups exceed the "+
				"limit of %d bytes", session.MaxGroupsAnswer/2)
		}
		out.Groups[name] = folded
	}
	out.Version = tr.Records.CheckVersion()
	match := tr.matchBelow(ctx, &in)
	if out.Match = match; match != nil {
		for _, d := range match.Doubts {
			size += len(d.Subject) + len(d.Machines)
		}
		if size += len(match.Names) + len(match.Unjudged) + len(match.Problem); size > session.MaxGroupsAnswer/2 {
			return session.GroupsResult{}, call.Errorf(call.TooMany, "the list of machine names exceeds the limit "+
				"of %d bytes", session.MaxGroupsAnswer/2)
		}
	}
	in.Hops++
	answers, silent := tr.askGroups(ctx, tr.Fleet.Subs(), in)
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

// matchBelow judges this overlord's machines by the condition of a session.groups request, using the facts,
// labels and groups known here. It adds these labels and members to in, for the overlords below.
func (tr *Resolver) matchBelow(ctx context.Context, in *session.GroupsArgs) *session.MatchResult {
	if in.Where == "" {
		return nil
	}
	cond, err := tr.Conditions.Compile(in.Where)
	if err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	members, err := tr.unitedMembers(ctx, cond, in.Members)
	if err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	in.Members = make(map[string]string, len(members))
	for text, names := range members {
		in.Members[text] = target.Fold(names)
	}
	above, err := UnfoldLabels(in.Labels)
	if err == nil {
		in.Labels, err = tr.FoldLabels(cond, above)
	}
	if err != nil {
		in.Where = "" // Without the labels, the overlords below would judge wrongly.
		return &session.MatchResult{Problem: err.Error()}
	}
	v, err := tr.Judge(ctx, cond, tr.Fleet.Names(), members, above)
	if err = cmp.Or(err, refuseCostly(v.TooCostly)); err != nil {
		return &session.MatchResult{Problem: err.Error()}
	}
	return &session.MatchResult{
		Names: target.Fold(v.Fit), Unjudged: target.Fold(v.Unjudged), Labels: tr.listKnownLabels(cond),
		Packages: v.Packages, IgnoresRelease: true, Doubts: foldDoubts(v.Doubts),
	}
}

// unitedMembers merges the local members of a condition's groups with the folded ones from the parent.
func (tr *Resolver) unitedMembers(ctx context.Context, cond *where.Expr, above map[string]string) (map[string][]string, error) {
	texts, err := GroupRefs(cond)
	if err != nil {
		return nil, err
	}
	if _, readsAll := cond.Groups(); readsAll {
		for group := range above {
			texts[group] = cmp.Or(texts[group], group)
		}
	}
	out := make(map[string][]string, len(texts))
	room := call.MaxMachines // names from above, in all
	for text, ref := range texts {
		names, err := target.Unfold(above[text])
		if room -= len(names); room < 0 {
			return nil, call.Errorf(call.TooMany, "the groups have more than %d members", call.MaxMachines)
		}
		if err != nil {
			return nil, call.Errorf(call.Invalid, "members of %q: %v", ref, err)
		}
		own, err := tr.membersBelow(ctx, ref)
		if err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			return nil, err
		}
		names = slices.Concat(names, own)
		slices.Sort(names)
		out[text] = slices.Compact(names)
	}
	return out, nil
}
