// Package targets resolves targets, groups and conditions among this overlord's own machines.
package targets

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/groupsource"
	"dominion/internal/label"
	"dominion/internal/modules/facts"
	"dominion/internal/overlord/access"
	"dominion/internal/overlord/core"
	"dominion/internal/store"
	"dominion/internal/where"
	"dominion/target"
)

// Resolver finds the machines of a target. It serves the group methods of dominion.v1.FleetService.
type Resolver struct {
	*core.Core
	Conditions    *where.Language // of --where
	OnGroupChange func()          // runs after an operator has changed a group

	access  *access.Control
	sources *groupsource.Sources
}

// New returns a Resolver. The caller sets OnGroupChange.
func New(co *core.Core, ac *access.Control) *Resolver {
	g := co.Config.Groups
	return &Resolver{
		Core: co, Conditions: where.New(facts.Schema()), access: ac,
		sources: groupsource.New(groupsource.Options{Dir: g.Dir, Life: time.Duration(g.Life), Timeout: time.Duration(g.Timeout)}),
	}
}

// ParseTarget parses a target and an optional expression to exclude from it.
func ParseTarget(expr, exclude string) (*target.Expr, error) {
	e, err := target.Parse(expr)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if exclude == "" {
		return e, nil
	}
	x, err := target.Parse(exclude)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "exclude: %v", err)
	}
	return e.Without(x), nil
}

// CheckLimit returns an error if machines exceeds the caller's limit; zero means no limit.
func CheckLimit(limit uint64, machines int) error {
	if n := uint64(machines); limit > 0 && n > limit {
		return call.Errorf(call.TooMany, "the target names %d machines, more than the limit of %d", n, limit)
	}
	return nil
}

// machinesAndNodes returns the possible members of a group: enrolled machines and nodes yet to enrol.
func (tr *Resolver) machinesAndNodes(ctx context.Context) ([]string, error) {
	known := tr.Fleet.Names()
	if !tr.Config.Provision.Enabled {
		return known, nil
	}
	nodes, err := tr.db().NodeNames(ctx)
	if err != nil {
		return nil, err
	}
	known = slices.Concat(known, nodes)
	slices.Sort(known)
	return slices.Compact(known), nil
}

const judgeTime = 10 * time.Second // timeout for judging all machines by one condition

// query selects the machines that match Target and not exclude. If Narrow is set they must be in among,
// and if where is set they must satisfy it.
type query struct {
	Target, exclude, where string
	Narrow                 bool
	among                  string // folded
}

// targetRequest is any request that selects machines.
type targetRequest interface {
	GetTarget() string
	GetExclude() string
	GetNarrow() bool
	GetAmong() string
}

// QueryOf extracts the query from a request.
func QueryOf(r targetRequest) query {
	q := query{Target: r.GetTarget(), exclude: r.GetExclude(), Narrow: r.GetNarrow(), among: r.GetAmong()}
	if w, ok := r.(interface{ GetWhere() string }); ok { // a ping has no condition
		q.where = w.GetWhere()
	}
	return q
}

// Parse parses a query. The condition is nil if there is none.
func (tr *Resolver) Parse(q query) (*target.Expr, *where.Expr, error) {
	e, err := ParseTarget(q.Target, q.exclude)
	if err != nil {
		return nil, nil, err
	}
	if q.Narrow {
		names, err := target.Unfold(q.among)
		if err != nil {
			return nil, nil, call.Errorf(call.Invalid, "among: %v", err)
		}
		e = e.Among(names)
	}
	if q.where == "" {
		return e, nil, nil
	}
	cond, err := tr.Conditions.Compile(q.where)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	return e, cond, nil
}

// Selection is the result of a query.
type Selection struct {
	target.Result
	Unjudged []string // machines for which the condition cannot be evaluated; sorted
	Hints    []string // They name labels that may be mistyped.
}

// Select returns the machines that a query matches now.
func (tr *Resolver) Select(ctx context.Context, q query, limit uint64) (Selection, error) {
	e, cond, err := tr.Parse(q)
	if err != nil {
		return Selection{}, err
	}
	groups, err := tr.Lookup(ctx, e.Groups())
	if err != nil {
		return Selection{}, err
	}
	res, err := e.Resolve(target.Env{Known: tr.Fleet.Names(), Group: groups.Get})
	if err != nil {
		return Selection{}, call.Errorf(call.Invalid, "%v", err)
	}
	out := Selection{Result: res}
	if cond != nil {
		members, err := tr.membersFor(ctx, cond)
		if err != nil {
			return Selection{}, err
		}
		if out.Hints, err = tr.CheckLabels(cond, nil); err != nil {
			return Selection{}, err
		}
		_, all := cond.Groups()
		out.UsedGroups = out.UsedGroups || all || len(members) > 0
		if out.Names, out.Unjudged, err = tr.Judge(ctx, cond, res.Names, members); err != nil {
			return Selection{}, err
		}
	}
	return out, CheckLimit(limit, len(out.Names))
}

// Groups holds an overlord's fixed groups, and the live and source groups that Lookup resolved.
type Groups struct {
	own     func(name string) ([]string, bool)
	sourced map[string][]string
}

// Get returns the members of a group, and whether the group exists.
func (g Groups) Get(name string) ([]string, bool) {
	if members, ok := g.sourced[name]; ok {
		return members, true
	}
	return g.own(name)
}

// Lookup resolves those of the named groups that are live or come from a source.
func (tr *Resolver) Lookup(ctx context.Context, names []string) (Groups, error) {
	out := Groups{own: tr.Storage.Group, sourced: make(map[string][]string)}
	for _, name := range names {
		if g := tr.Storage.LiveGroup(name); g != nil {
			var err error
			if out.sourced[name], err = tr.LiveMembers(ctx, g, tr.Fleet.Names()); err != nil {
				return out, err
			}
		}
		source, group, ok := target.Source(name)
		if !ok {
			continue
		}
		members, err := tr.sources.Members(ctx, source, group)
		switch {
		case errors.Is(err, groupsource.ErrNoGroup):
			return out, call.Errorf(call.Invalid, "%v; groups of sources: dominion group list --sources", err)
		case err != nil:
			return out, call.Errorf(call.Failed, "%v", err)
		}
		out.sourced[name] = members
	}
	return out, nil
}

// GroupRefs maps the text of each group in a condition to its canonical name.
func GroupRefs(cond *where.Expr) (map[string]string, error) {
	texts, _ := cond.Groups()
	out := make(map[string]string, len(texts))
	for _, text := range texts {
		ref, err := target.GroupRef(text)
		if err != nil {
			return nil, call.Errorf(call.Invalid, "--where: %v", err)
		}
		out[text] = ref
	}
	return out, nil
}

// membersFor returns the members of the groups that a condition names, keyed by their text in it.
func (tr *Resolver) membersFor(ctx context.Context, cond *where.Expr) (map[string][]string, error) {
	texts, err := GroupRefs(cond)
	if err != nil {
		return nil, err
	}
	out := make(map[string][]string, len(texts))
	for text, ref := range texts {
		groups, err := tr.Lookup(ctx, []string{ref})
		if err != nil {
			return nil, err
		}
		members, ok := groups.Get(ref)
		if !ok {
			return nil, call.Errorf(call.Invalid, "--where: there is no group %q; groups: dominion group list", ref)
		}
		out[text] = members
	}
	return out, nil
}

// Judge returns the machines of names, which is sorted, that satisfy a condition, and those for which it
// cannot be evaluated. members holds the groups that the condition names.
func (tr *Resolver) Judge(ctx context.Context, cond *where.Expr, names []string, members map[string][]string) (fit, unjudged []string, err error) {
	return tr.JudgeForParent(ctx, cond, names, members, nil)
}

// JudgeForParent is Judge with the labels from the overlords above, which win over those that were set here.
func (tr *Resolver) JudgeForParent(
	ctx context.Context, cond *where.Expr, names []string, members map[string][]string, above map[string]label.Set,
) (fit, unjudged []string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, judgeTime,
		call.Errorf(call.TooMany, "--where: checking %d machines took longer than %s; use a simpler condition, or name fewer machines", len(names), judgeTime))
	defer cancel()
	groups, err := tr.groupsByMachine(ctx, cond, names, members)
	if err != nil {
		return nil, nil, err
	}
	left := make(map[string]struct{}, len(names))
	for _, n := range names {
		left[n] = struct{}{}
	}
	take := func(name string, facts []byte) error {
		labels := label.Merge(tr.Storage.Labels.Of(name), above[name])
		ok, lacks, err := cond.Judge(ctx, where.Machine{Name: name, Groups: groups[name], Labels: labels, Facts: facts})
		switch {
		case err != nil:
			return err
		case lacks != nil:
			unjudged = append(unjudged, name)
		case ok:
			fit = append(fit, name)
		}
		return nil
	}
	for m, err := range tr.readFacts(ctx, cond) {
		if err != nil {
			return nil, nil, causeOf(ctx, fmt.Errorf("read the facts: %w", err))
		}
		if _, asked := left[m.Name]; !asked {
			continue
		}
		delete(left, m.Name)
		if err := take(m.Name, m.Facts); err != nil {
			return nil, nil, err
		}
	}
	for name := range left { // enrolled, but without stored facts
		if err := take(name, nil); err != nil {
			return nil, nil, err
		}
	}
	slices.Sort(fit)
	slices.Sort(unjudged)
	return fit, unjudged, nil
}

// readFacts yields the stored facts, or none if the condition needs none.
func (tr *Resolver) readFacts(ctx context.Context, cond *where.Expr) iter.Seq2[store.MachineFacts, error] {
	if !cond.ReadsFacts() {
		return func(func(store.MachineFacts, error) bool) {}
	}
	return tr.db().Facts(ctx)
}

// causeOf returns ctx's cause if ctx has ended, and otherwise err.
func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// groupsByMachine returns each machine's groups, limited to those that the condition uses.
func (tr *Resolver) groupsByMachine(ctx context.Context, cond *where.Expr, names []string, members map[string][]string) (map[string][]string, error) {
	out := make(map[string][]string)
	add := func(group string, members []string) {
		for _, m := range members {
			if _, ok := slices.BinarySearch(names, m); ok {
				out[m] = append(out[m], group)
			}
		}
	}
	if _, all := cond.Groups(); all {
		groups, err := tr.AllGroups(ctx, names)
		if err != nil {
			return nil, err
		}
		for name, own := range groups {
			if _, is := members[name]; !is {
				add(name, own)
			}
		}
	}
	for text, of := range members {
		add(text, of)
	}
	for _, g := range out {
		slices.Sort(g)
	}
	return out, nil
}

// Members returns the members of a local or source group. For an unknown group the error wraps
// groupsource.ErrNoGroup.
func (tr *Resolver) Members(ctx context.Context, ref string) ([]string, error) {
	if source, group, ok := target.Source(ref); ok {
		return tr.sources.Members(ctx, source, group)
	}
	if g := tr.Storage.LiveGroup(ref); g != nil {
		return tr.LiveMembers(ctx, g, tr.Fleet.Names())
	}
	members, ok := tr.Storage.Group(ref)
	if !ok {
		return nil, groupsource.ErrNoGroup
	}
	return members, nil
}
