// Package targets resolves targets, groups and conditions, among this overlord's own machines or in the whole tree.
package targets

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/modules/facts"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/overlord/targeting/inventories"
	"dominion/internal/overlord/targeting/siterecords"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Resolver finds the machines of a target. It serves the group methods of dominion.v1.FleetService.
type Resolver struct {
	*core.Core
	Conditions  *where.Language // of --where
	Inventories *inventories.Keeper
	Records     *siterecords.Keeper

	access  *access.Control
	sources *groupsource.Sources
}

// New returns a Resolver.
func New(co *core.Core, ac *access.Control) *Resolver {
	g := co.Config.Groups
	sources := groupsource.New(groupsource.Options{
		Dir:  cmp.Or(g.Dir, co.Config.Root+groupsource.DefaultDir),
		Life: time.Duration(g.Life), Timeout: time.Duration(g.Timeout),
		IsMachine: func(name string) bool { return len(co.Directory.Last().Find(name)) > 0 },
	})
	return &Resolver{
		Core: co, Conditions: where.New(facts.Schema()), Inventories: inventories.New(co),
		Records: siterecords.New(co, ac, sources), access: ac, sources: sources,
	}
}

// Part adds the answers to the parent's questions to the daemon.
func (tr *Resolver) Part() core.Part {
	return core.Part{FromParent: []session.Route{core.AnswerParent(session.MethodGroups, tr.GroupsBelow)}}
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

// listReached returns the sorted machines that orders reach by default, and that the pattern of a group means.
func (tr *Resolver) listReached() []string { return tr.Directory.Now().Names.List() }

// machinesAndNodes returns the possible members of a group: enrolled machines and nodes yet to enrol.
func (tr *Resolver) machinesAndNodes(ctx context.Context) ([]string, error) {
	nodes, err := tr.listNodes(ctx)
	if err != nil || len(nodes) == 0 {
		return tr.listReached(), err
	}
	return nameset.Sort(slices.Concat(tr.listReached(), nodes)), nil
}

// listNodes returns the sorted names of this overlord's nodes.
func (tr *Resolver) listNodes(ctx context.Context) ([]string, error) {
	if !tr.Config.Provision.Enabled {
		return nil, nil
	}
	nodes, err := tr.Storage.DB.NodeNames(ctx)
	return nameset.Sort(nodes), err
}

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

// checkReadable returns an error unless the caller may read all that a condition reads of machines that she knows.
func checkReadable(ctx context.Context, cond *where.Expr, machines []string) error {
	needed := policy.BareFacts
	if packages, _ := cond.Packages(); len(packages) > 0 || cond.ReadsLabels() {
		needed = policy.Facts
	}
	if _, hidden := caller.ViewOf(ctx).Split(needed, machines); hidden != nil {
		return caller.ErrUnreadable(ctx, policy.Facts, target.Fold(hidden))
	}
	return nil
}

// missingSourceGroup is an error for a user that is also groupsource.ErrNoGroup.
type missingSourceGroup struct{ error }

// Unwrap serves errors.Is and errors.As.
func (e missingSourceGroup) Unwrap() []error { return []error{e.error, groupsource.ErrNoGroup} }

func errNoSourceGroup(err error) error {
	const format = "%v; to list the groups from sources: dominion group list --sources"
	return missingSourceGroup{call.Errorf(call.Invalid, format, err)}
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
