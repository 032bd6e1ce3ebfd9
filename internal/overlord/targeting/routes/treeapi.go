package routes

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// How long a survey waits for a silent sub-overlord, and for all. A client waits 30 s for a response.
const (
	listWait     = 5 * time.Second
	listTotal    = 20 * time.Second
	summaryWait  = time.Second
	summaryTotal = 3 * time.Second
)

const detailClash = "machines with different keys share this name"

// TreeAPI serves dominion.v1.TreeService.
type TreeAPI struct{ *Router }

// Summary implements TreeServiceHandler.
func (a TreeAPI) Summary(ctx context.Context, _ *apipb.TreeSummaryRequest) (*apipb.TreeSummary, error) {
	if len(a.Fleet.Subs()) == 0 && len(a.noteGaps().listNotices(false)) == 0 {
		return &apipb.TreeSummary{}, nil // there is nothing to count or compare
	}
	ask := session.MapArgs{Pending: true}
	s, err := a.surveyTree(ctx, surveyOptions{ask: ask, wait: summaryWait, total: summaryTotal})
	if err != nil {
		return nil, err
	}
	narrowSurvey(ctx, s)
	return a.summarize(ctx, s, false), nil
}

// summarize counts a survey's machines. detailed says that the survey asked for details.
func (a TreeAPI) summarize(ctx context.Context, s *survey, detailed bool) *apipb.TreeSummary {
	out := &apipb.TreeSummary{Notices: a.noteGaps().listNotices(true)}
	out.Unconfirmed = a.Directory.Last().ListUnconfirmed().String()
	out.Conflicts = target.Fold(s.ix.Unrouted(s.ix.Names()))
	for _, places := range s.places {
		out.Below += uint64(len(places))
	}
	out.Below -= uint64(len(s.tree.Self.Below))
	seesRequests := caller.ViewOf(ctx).HasAll(policy.Facts)
	for _, sub := range s.subs {
		o := &apipb.TreeOverlord{Path: sub.via, Machines: uint64(len(sub.node.Below)), Problem: sub.problem}
		o.Brief = detailed && sub.report != nil && !sub.report.detailed
		o.Connected = uint64(sub.connected)
		if seesRequests && sub.report != nil && sub.report.pending != nil {
			o.PendingRequests = new(uint64(*sub.report.pending))
		}
		out.Overlords = append(out.Overlords, o)
	}
	narrowSummary(ctx, s, out)
	if detailed {
		out.Notices = append(out.Notices, a.listSubNotices(ctx, s)...)
	}
	return out
}

// selectInTree surveys the tree, and has the request's target resolved in it.
func (a TreeAPI) selectInTree(
	ctx context.Context, r *apipb.ResolveRequest, opt surveyOptions,
) (*survey, targets.Selection, error) {
	q := targets.QueryOf(r)
	if _, _, err := a.targets.Parse(q); err != nil { // A typing error must not wait for the survey.
		return nil, targets.Selection{}, err
	}
	a.Fleet.AwaitExpected(ctx)
	s, err := a.surveyTree(ctx, opt)
	if err != nil {
		return nil, targets.Selection{}, err
	}
	narrowSurvey(ctx, s)

	found, err := a.targets.SelectIn(ctx, q, targets.Scope{Index: s.ix, IsUsable: s.answered})
	if err == nil {
		err = targets.CheckLimit(r.Limit, len(found.Names))
	}
	return s, found, err
}

// Resolve implements TreeServiceHandler.
func (a TreeAPI) Resolve(ctx context.Context, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	_, found, err := a.selectInTree(ctx, r, surveyOptions{wait: listWait, total: listTotal})
	if err != nil {
		return nil, err
	}
	out, err := a.targets.Respond(found.Describe(), r.Limit)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// Minions implements TreeServiceHandler.
func (a TreeAPI) Minions(ctx context.Context, r *apipb.TreeMinionsRequest) (*apipb.TreeMinionsResponse, error) {
	q := r.GetMinions()
	ask := session.MapArgs{Details: true, Facts: q.GetFacts(), Groups: r.Groups}
	s, found, err := a.selectInTree(ctx, &apipb.ResolveRequest{
		Target: cmp.Or(q.GetTarget(), "*"), Exclude: q.GetExclude(), Where: q.GetWhere(),
		Narrow: q.GetNarrow(), Among: q.GetAmong(),
	}, surveyOptions{ask: ask, wait: listWait, total: listTotal})
	if err != nil {
		return nil, err
	}
	names := nameset.Sort(slices.Concat(found.Names, found.Conflicts, found.Undecided))
	if r.Groups {
		if err := a.addOwnGroups(ctx, s, names); err != nil {
			return nil, err
		}
	}
	if err := s.fetchDetails(ctx, names); err != nil {
		return nil, err
	}
	out := &apipb.TreeMinionsResponse{
		Unknown: target.Fold(found.Unknown), Silent: target.Fold(found.Silent), Undecided: target.Fold(found.Undecided),
		Summary: a.summarize(ctx, s, true),
	}
	if r.CheckRights {
		if out.SeesAll, err = a.seesAll(ctx, cmp.Or(q.GetTarget(), "*")); err != nil {
			return nil, err
		}
		_, hidden := caller.ViewOf(ctx).Split(policy.Facts, names)
		out.HiddenLabels = target.Fold(hidden)
	}
	addRecords := a.prepareRecords(ctx, s, names)
	for _, name := range names {
		_, clashes := slices.BinarySearch(found.Conflicts, name)
		for _, p := range s.places[name] {
			row := s.describePlace(p, clashes, r.Groups)
			addRecords(row.Minion, p)
			a.AddMarksFromHere(row.Minion)
			row.Minion.HasStringFunctions = true
			out.Minions = append(out.Minions, row)
		}
	}
	return out, nil
}

// AddMarksFromHere gives a row the labels and the maintenance of this overlord and of those above.
func (rt *Router) AddMarksFromHere(m *apipb.Minion) {
	m.Labels = label.Merge(label.Merge(m.Labels, rt.Storage.Labels.Of(m.Name)), rt.Directory.Last().FindLabelsAbove(m.Name))
	m.Maintenance = cmp.Or(rt.Storage.Maintenance().DescribeOne(m.Name), m.Maintenance)
}

// addOwnGroups adds the groups of all overlords to this one's report.
func (a TreeAPI) addOwnGroups(ctx context.Context, s *survey, among []string) error {
	groups, err := a.targets.FindGroups(ctx, targets.GroupQuery{
		All: true, Among: append([]string{}, among...), Freshness: targets.ByAsking, IsUsable: s.answered,
	})
	members := make(map[string][]string, len(groups))
	for name, g := range groups {
		members[name] = g.Members
	}
	s.reports[""].groups = nameset.Invert(members)
	s.hasTreeGroups = len(s.subs) > 0
	return err
}

// describePlace returns the row of a machine. With groups it has those of each overlord above the machine.
func (s *survey) describePlace(p place, clashes, groups bool) *apipb.TreeMinion {
	out := &apipb.TreeMinion{Via: p.at.via, Unreachable: p.said == nil}
	if p.said == nil {
		out.Minion = &apipb.Minion{Name: p.node.Name, Overlord: p.node.Overlord, Problem: p.explainSilence()}
	} else {
		out.Minion, out.Refusing = minionOf(p.said), p.said.Alive && p.said.Detail != nil && p.said.Detail.Refusing
	}
	m := out.Minion
	if m.Maintenance != nil && p.at.via != "" {
		m.Maintenance.Site = p.at.node.Name
	}
	note := func(text string) { m.Problem = strings.TrimPrefix(m.Problem+"; "+text, "; ") }
	if m.Connected && p.node.Overlord && p.node.Problem != "" {
		note("cannot list its machines: " + p.node.Problem)
	}
	if own := s.reports[append(slices.Clone(p.at.path), m.Name).String()].find(m.Name); own != nil && !own.Alive {
		note("the agent on its host is offline")
	}
	if clashes {
		note(detailClash)
	}
	if p.class() != nil && p.at.report.lack != "" {
		note(p.at.report.lack)
	}
	if groups {
		out.Groups = s.listGroups(p, m.Name)
	}
	return out
}

// listGroups returns the groups that a machine has at each overlord above it, sorted.
func (s *survey) listGroups(p place, name string) (groups []string) {
	if s.hasTreeGroups && len(s.places[name]) == 1 { // A site knows no labels from above, so its own list may differ.
		return s.reports[""].groups[name]
	}
	for depth := range len(p.at.path) + 1 {
		if r := s.reports[strings.Join(p.at.path[:depth], "/")]; r != nil {
			groups = append(groups, r.groups[name]...)
		}
	}
	return nameset.Sort(groups)
}
