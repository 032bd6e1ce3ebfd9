package targets

import (
	"context"
	"path"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// FindOwners implements OwnerServiceHandler.
func (tr *Resolver) FindOwners(ctx context.Context, r *apipb.FindOwnersRequest) (*apipb.FindOwnersResponse, error) {
	var sites []string
	for _, via := range tr.listVisibleSites(ctx) {
		sites = append(sites, path.Base(via))
	}
	out := &apipb.FindOwnersResponse{Sites: target.Fold(nameset.Sort(sites))}

	// The command that asks reports an invalid target itself, and may take a MAC address for one.
	if e, invalid := ParseTarget(r.Target, r.Exclude); invalid == nil && len(sites) > 0 {
		if err := tr.divideTarget(ctx, r, e, out); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// listVisibleSites returns the paths of the sub-overlords at every level that the caller may know.
func (tr *Resolver) listVisibleSites(ctx context.Context) []string {
	d := tr.Directory.Now()
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Names) {
		return d.ListSites()
	}
	return slices.DeleteFunc(slices.Clone(d.ListSites()), func(via string) bool {
		site := path.Base(via)
		return len(view.Select(policy.Names, d.ListBelow(site).With(site).List())) == 0
	})
}

// divideTarget fills in what an answer says of a request's target, which is e.
func (tr *Resolver) divideTarget(
	ctx context.Context, r *apipb.FindOwnersRequest, e *target.Expr, out *apipb.FindOwnersResponse,
) (err error) {
	own := tr.Fleet.Names()
	if r.Nodes {
		if own, err = tr.listNodes(ctx); err != nil {
			return err
		}
	}
	found, err := tr.FindGroups(ctx, GroupQuery{Names: e.Groups(), Freshness: ByAsking})
	if err != nil {
		return err
	}

	d := tr.Directory.Now()
	view := caller.ViewOf(ctx)
	below := view.Select(policy.Names, slices.DeleteFunc(nameset.Subtract(d.Names.List(), own), d.IsOwn))
	matched, missing := found.Resolve(e, below)
	if missing != nil {
		return nil //nolint:nilerr // The command reports the missing group.
	}
	out.Undecided = matched.Unknown.String()
	here, _ := e.Resolve(target.Env{Known: view.Select(policy.Names, own), Group: found.Get})
	if matched.In.Len() == 0 {
		isStranger := func(name string) bool { return !d.IsOwn(name) }
		out.Unmatched = len(here.Names)+len(here.Unknown) == 0 || slices.ContainsFunc(here.Unknown, isStranger)
		return nil
	}

	out.Owners = make(map[string]string)
	for site, machines := range d.FindOwners(view, matched.In.List()) {
		out.Owners[site] = target.Fold(machines)
	}
	out.Named = slices.ContainsFunc(here.Unknown, matched.In.Has)
	rest := slices.Concat(here.Names, nameset.Subtract(here.Unknown, below))
	out.Rest = target.Fold(nameset.Sort(rest))
	return nil
}
