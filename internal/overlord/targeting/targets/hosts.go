package targets

import (
	"context"
	"path"

	"dominion/api/apipb"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/work/steps"
	"dominion/target"
)

// Root on the host of a sub-overlord controls all machines below it. So a pattern or a group must not reach that host
// by accident.

// findHostsAboveSpared returns the sub-overlords of a result that lead to a machine which the target excludes by a
// group, or may. It leaves out those that the target names.
func (s *selector) findHostsAboveSpared(e *target.Expr, known []string, result partial.Result) nameset.Set {
	d := s.finder.Directory
	hosts := d.Hosts.Intersect(result.In).Without(policy.ListSpelled(e))
	if hosts.Len() == 0 || !e.UsesGroups() {
		return nameset.Set{}
	}

	unspared, _ := partial.ResolveWithoutExclusions(e, known, s.groups) // It has been resolved with the same groups.
	var above []string
	for _, via := range d.ListSitesOf(unspared.Without(result.In).List()) {
		above = append(above, path.Base(via))
	}
	return hosts.Intersect(nameset.Of(above...))
}

// OmitDeniedHosts takes those sub-overlords out of an answer that match only by a pattern or a group, and on which the
// policy does not let the caller call the request's method.
func (tr *Resolver) OmitDeniedHosts(ctx context.Context, r *apipb.ResolveRequest, out *apipb.ResolveResponse) {
	c, p, all := caller.From(ctx), tr.access.Policy(), tr.access.ListHosts()
	isLimited := !c.Local && p != nil
	if !isLimited || r.Method == "" || all.Len() == 0 {
		return
	}

	method := r.Method
	if method == steps.Method { // The rights are those of the steps.
		method = ""
	}
	e, _ := ParseTarget(r.Target, "") // The answer comes from it.
	names, _ := target.Unfold(out.Names)
	matched := nameset.Of(names...)
	denied := p.ListUncoveredHosts(c.Subject(), method, all.Intersect(matched).Without(policy.ListSpelled(e)))
	if rest := matched.Without(denied); denied.Len() > 0 && rest.Len() > 0 { // Otherwise the denial explains itself.
		out.Names = rest.String()
		out.Count = uint64(rest.Len())
		out.Hints = append(out.Hints, "left out, because "+policy.HostRule+": "+phrase.ReadableNames(denied.List()))
	}
}
