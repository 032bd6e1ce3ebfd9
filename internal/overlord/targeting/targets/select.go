package targets

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/partial"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Scope has the machines among which a target is resolved. The zero value stands for this overlord's own machines.
type Scope struct {
	Index *delegation.Index
	// Barred has the sorted names in conflict, which Index may lack.
	Barred []string
	// IsUsable reports whether the first hop of a route can be asked.
	IsUsable func(hop string) bool
	// IsRest marks the machines that another scope has left out. They need not have the target's groups and labels.
	IsRest bool
}

// IsConnected is the usual Scope.IsUsable.
func (tr *Resolver) IsConnected(hop string) bool { return tr.Fleet.Session(hop) != nil }

// Selection is the result of a query. Its lists are sorted, and no two share a machine.
type Selection struct {
	target.Result
	Unjudged  []string // Unjudged has the machines that lack a label or fact of the condition.
	Undecided []string // Undecided has those that may match, but for which a sub-overlord's word is missing.
	Conflicts []string // Conflicts has the matching names that machines with different keys share.

	// Unlabelled has those of Unjudged that lack a label which the condition requires. That is a plain no.
	Unlabelled []string

	Silent []string // Silent has the sub-overlords that were asked in vain.
	Advice where.Advice
}

// Describe converts a selection for the API. An order counts an undecided machine as unreachable, since it is unknown.
func (s Selection) Describe() *apipb.ResolveResponse {
	unknown := nameset.Sort(slices.Concat(s.Unknown, s.Undecided))
	unjudged := nameset.Sort(slices.Concat(s.Unjudged, s.Undecided))
	return &apipb.ResolveResponse{
		Names: target.Fold(s.Names), Count: uint64(len(s.Names)),
		Unknown: target.Fold(unknown), UnknownCount: uint64(len(unknown)),
		Unjudged: target.Fold(unjudged), UnjudgedCount: uint64(len(unjudged)),
		Conflicts: target.Fold(s.Conflicts), Silent: target.Fold(s.Silent), UsesGroups: s.UsedGroups,
		LabelHints: s.Advice.List(), WhereMistakes: s.Advice.Mistakes, Unlabelled: target.Fold(s.Unlabelled),
	}
}

// Respond returns a complete copy of a result of Describe, unless it has more machines than limit.
func (tr *Resolver) Respond(described *apipb.ResolveResponse, limit uint64) (*apipb.ResolveResponse, error) {
	if err := CheckLimit(limit, int(described.Count)); err != nil {
		return nil, err
	}
	out := proto.CloneOf(described)
	out.TimeMs = apipb.Millis(time.Now())
	out.Guard = uint64(tr.Config.Guard)
	return out, nil
}

// Select is SelectIn for this overlord's own machines. It fails if more than limit match.
func (tr *Resolver) Select(ctx context.Context, q query, limit uint64) (Selection, error) {
	found, err := tr.SelectIn(ctx, q, Scope{})
	if err != nil {
		return Selection{}, err
	}
	return found, CheckLimit(limit, len(found.Names))
}

// SelectIn returns the machines of a scope that a query matches now.
func (tr *Resolver) SelectIn(ctx context.Context, q query, scope Scope) (Selection, error) {
	e, cond, err := tr.Parse(q)
	if err != nil {
		return Selection{}, err
	}
	s := tr.newSelector(ctx, scope, nil)
	if err := s.gather(ctx, e.Groups(), cond); err != nil {
		return Selection{}, err
	}

	env := target.Env{Known: s.view.Select(policy.Names, s.machines), Group: s.findNamedMembers}
	var out Selection
	out.Result, err = tr.Directory.ReadClaims(tr.Directory.Last()).Resolve(e, env)
	if err != nil {
		return Selection{}, call.Errorf(call.Invalid, "%v%s", err, s.main.silentSuffix(err))
	}
	groupAdvice := s.undecided.Advise(e, env, out.Names)
	result, err := s.matchTarget(ctx, e, q.limitNames(env.Known), out.Names)
	if err != nil {
		return Selection{}, err
	}

	disputed := partial.ListDisputed(e, q.limitNames(env.Known), s.groups, result)
	hosts := s.findHostsAboveSpared(e, q.limitNames(env.Known), result)
	result.In = result.In.Without(hosts)

	conflicts := s.findConflicts(e, result.ListPossible())
	out.Conflicts = conflicts.List()
	out.Unknown = nameset.Subtract(out.Unknown, out.Conflicts)
	result = partial.Result{In: result.In.Without(conflicts), Unknown: result.Unknown.Without(conflicts)}
	if cond != nil {
		judged, err := s.matchCondition(ctx, cond, result.ListPossible())
		if err != nil {
			return Selection{}, err
		}
		named, readsAll := cond.Groups()
		out.UsedGroups = out.UsedGroups || readsAll || len(named) > 0
		out.Advice = judged.advice
		out.Unjudged = judged.lacking.With(out.Conflicts...).List() // No overlord judges a name in conflict.
		out.Unlabelled = slices.DeleteFunc(slices.Clone(judged.lacking.List()), func(name string) bool {
			return !cond.ReadsLabels() || !cond.LacksLabel(s.finder.FindLabels(name))
		})
		out.Conflicts = nil
		result = result.Intersect(judged.result)
		disputed = disputed.With(judged.disputed.List()...)
	}
	out.Advice.Hints = AddLeftOut(out.Advice.Hints,
		"of a label or group from another route, site or name, or from before a restore", disputed,
		"the top can drop it with: dominion label remove, group remove or group set")
	out.Advice.Hints = AddLeftOut(out.Advice.Hints, "they control machines that the target excludes", hosts,
		"to include a sub-overlord, name it")

	out.Names = result.In.List()
	out.Undecided = result.Unknown.List()
	out.Silent = s.main.silent()
	out.Advice.Add(groupAdvice)
	return out, nil
}

// AddLeftOut appends the hint for some machines that a command leaves out, if there are any.
func AddLeftOut(hints []string, why string, names nameset.Set, next string) []string {
	if names.Len() == 0 {
		return hints
	}
	return append(hints, "left out, because "+why+": "+phrase.ReadableNames(names.List())+"; "+next)
}

// limitNames returns those of some sorted names that the query may match.
func (q query) limitNames(names []string) []string {
	if !q.Narrow {
		return names
	}
	among, _ := target.Unfold(q.among) // The query has been parsed.
	return nameset.Of(names...).Intersect(nameset.Of(among...)).List()
}

// matchTarget evaluates an expression with the word of all overlords. plain is its result for the members that they
// have named.
func (s *selector) matchTarget(ctx context.Context, e *target.Expr, known, plain []string) (partial.Result, error) {
	if s.isPlain() || !e.UsesGroups() {
		return partial.Result{In: nameset.Of(plain...)}, nil
	}

	for _, name := range e.Groups() {
		s.groups[name] = s.findGroup(ctx, name)
	}
	result, err := partial.Resolve(e, known, s.groups)
	if err != nil {
		return result, call.Errorf(call.Invalid, "%v", err)
	}
	return result, nil
}

// findGroup returns a group with the word of all overlords.
func (s *selector) findGroup(ctx context.Context, name string) partial.Group {
	group := s.finder.CompleteGroup(ctx, name, s.definitions[name], s.findGroupOfSites(ctx, name))
	switch {
	case !s.needsSourceAbove(name):
	case len(group.Members) > 0: // This site has that source too, which may not know all.
		group.Unconfirmed = s.machines
	default:
		group.Unknown = s.machines
	}
	return group
}

// findGroupOfSites takes the sites' answers, except for a dynamic group whose definition is known. Such an answer lacks
// the labels of the other levels.
func (s *selector) findGroupOfSites(ctx context.Context, name string) partial.Group {
	group := s.finder.FindGroupOfSites(ctx, name)
	for _, answer := range s.main.named[name] {
		group.Members = append(group.Members, answer.unrouted...)
		if s.finder.Directory.FindRecords(answer.via).FindDynamicGroup(name) == nil {
			group.Members = append(group.Members, answer.routed...)
		}
	}
	return group
}

// findConflicts returns the unrouted names that an expression matches. matched has its matches in the index.
func (s *selector) findConflicts(e *target.Expr, matched nameset.Set) nameset.Set {
	if s.Index == nil {
		return nameset.Set{}
	}
	env := target.Env{Known: s.view.Select(policy.Names, s.Barred), Group: s.findNamedMembers}
	var barred target.Result
	if len(env.Known) > 0 {
		barred, _ = e.Resolve(env) // It has been resolved with the same groups.
	}
	return nameset.Of(append(s.Index.Unrouted(matched.List()), barred.Names...)...)
}

// judgement is the result of a condition.
type judgement struct {
	result   partial.Result
	lacking  nameset.Set
	disputed nameset.Set // disputed has the machines that an aside has taken out.
	advice   where.Advice
}

// matchCondition evaluates a condition for some machines.
func (s *selector) matchCondition(ctx context.Context, cond *where.Expr, machines nameset.Set) (judgement, error) {
	if err := checkReadable(ctx, cond, machines.List()); err != nil {
		return judgement{}, err
	}
	groups, err := s.findGroupsOf(ctx, cond)
	if err != nil {
		return judgement{}, err
	}
	advice, err := s.tr.CheckLabels(ctx, cond, s.mayKnowLabel)
	if err != nil {
		return judgement{}, err
	}

	members := make(map[string][]string, len(groups))
	for text, g := range groups {
		members[text] = s.view.Select(policy.Names, g.Members)
	}
	prepared := s.prepareCondition(ctx, cond, groups, members)
	own := machines.Without(s.finder.ListBelow())
	doubtful := s.finder.ListDoubtful(prepared, own.List())
	here, err := s.tr.Judge(ctx, cond, nameset.Subtract(own.List(), doubtful), members, nil)
	if err != nil {
		return judgement{}, err
	}

	routes := s.listRoutesTo(machines)
	all := groupmembers.Outcome{Fit: here.Fit, Lacking: here.Unjudged, TooCostly: here.TooCostly}
	for _, r := range append(slices.Clip(routes), groupmembers.Route{Machines: doubtful}) {
		out := s.finder.Judge(ctx, prepared, r)
		all.TooCostly = append(all.TooCostly, out.TooCostly...)
		all.Fit = append(all.Fit, out.Fit...)
		all.Lacking = append(all.Lacking, out.Lacking...)
		all.Unknown = append(all.Unknown, out.Unknown...)
	}
	if err := refuseCostly(all.TooCostly); err != nil {
		return judgement{}, err
	}
	unsure, err := s.listUnsureByGroups(ctx, cond, members, machines)
	if err != nil {
		return judgement{}, err
	}
	all.Fit = nameset.Subtract(nameset.Sort(all.Fit), unsure)
	all.Lacking = append(all.Lacking, unsure...)
	vetoed := s.finder.ListVetoed(ctx, prepared)

	if cond.HasExclusion() {
		other := s.finder.JudgeAsides(ctx, prepared, all.Fit)
		vetoed = vetoed.With(other.Unfit...)
		all.Fit = nameset.Subtract(all.Fit, other.Undecided)
		all.Unknown = append(all.Unknown, other.Undecided...)
	}
	advice.Add(s.adviseOnCondition(cond, routes, here))
	return judgement{
		result: partial.Result{
			In: nameset.Of(all.Fit...).Without(vetoed), Unknown: nameset.Of(all.Unknown...).Without(vetoed),
		},
		lacking: nameset.Of(all.Lacking...), disputed: vetoed.Intersect(nameset.Of(all.Fit...)), advice: advice,
	}, nil
}

// findGroupsOf returns the groups that a condition reads, by their text in it.
func (s *selector) findGroupsOf(ctx context.Context, cond *where.Expr) (map[string]partial.Group, error) {
	groups := make(map[string]partial.Group)
	if _, readsAll := cond.Groups(); readsAll && !s.isPlain() {
		all := s.listAllGroups()
		if err := s.findDefinitions(ctx, all); err != nil {
			return nil, err
		}
		for _, name := range all {
			groups[name] = s.findGroup(ctx, name)
		}
	}

	refs, err := GroupRefs(cond)
	for text, name := range refs {
		if _, exists := s.findNamedMembers(name); !exists {
			const format = "--where: unknown group %q; see: dominion group list%s"
			return nil, call.Errorf(call.Invalid, format, name, s.main.silentSuffix(target.ErrGroup))
		}
		groups[text] = s.findGroup(ctx, name)
	}
	return groups, err
}

// prepareCondition returns a condition with its complete groups. The first answers of the sub-overlords rest on the
// members that the overlords have named, so they are asked again if that makes a difference.
func (s *selector) prepareCondition(
	ctx context.Context, cond *where.Expr, groups map[string]partial.Group, members map[string][]string,
) groupmembers.Condition {
	c := groupmembers.Condition{Expr: cond, Verdicts: s.main.listVerdicts()}
	if s.isPlain() {
		return c
	}

	refs, _ := GroupRefs(cond) // findGroupsOf has read them.
	_, differs := cond.Groups()
	for text, g := range groups {
		named, _ := s.findNamedMembers(refs[text])
		differs = differs || !nameset.Of(named...).Equal(nameset.Of(members[text]...))
		c.InUnknownGroups = c.InUnknownGroups.With(slices.Concat(g.Unknown, g.Disputed)...)
		c.InUnconfirmedGroups = c.InUnconfirmedGroups.With(g.Unconfirmed...)
	}
	c.Groups = nameset.Invert(members)
	if differs {
		answer := s.askForCondition(ctx, cond, members)
		s.noteSilent(answer)
		c.Verdicts = answer.listVerdicts()
	}
	return c
}

// listRoutesTo returns the routes that orders take to those of some machines that are below sub-overlords.
func (s *selector) listRoutesTo(machines nameset.Set) (routes []groupmembers.Route) {
	for _, r := range s.finder.Routes {
		r.Machines = nameset.Of(r.Machines...).Intersect(machines).List()
		if !r.IsSecond && len(r.Machines) > 0 {
			routes = append(routes, r)
		}
	}
	return routes
}

// mayKnowLabel reports whether another overlord has a label. One that is silent may have any key.
func (s *selector) mayKnowLabel(u where.LabelUse) bool {
	d := s.finder.Directory
	if s.IsRest || s.main.labelsBelow[u.String()] || isLabelForeign(d, s.machines, u) {
		return true
	}
	return len(s.main.mute) > 0 && (u.Value == "" || s.tr.isLabelRecorded(u))
}
