package siterecords

import (
	"context"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/sys/await"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// newsTime covers the way of a change to the top, and that of a refusal back.
const newsTime = 5 * time.Second

// RefreshForRights asks the sub-overlords whose word could take away a right that a request needs on some machines.
// For most requests there are none.
func (k *Keeper) RefreshForRights(ctx context.Context, r policy.Request, machines []string) {
	p := k.access.Policy()
	d := k.Directory.Last()
	if !p.ReadsSites() || len(d.ListSites()) == 0 {
		return
	}

	withoutRecords := p.WithSites(func(machines []string) policy.Sites {
		return groupmembers.NewFinder(d.OmitRecords(), k.Storage, machines)
	})
	var dependent []string
	for _, c := range r.Calls {
		dependent = append(dependent, withoutRecords.Decide(r, c, machines).Unknown.List()...)
	}
	finder := groupmembers.NewFinder(d, k.Storage, dependent)
	if silent := k.Refresh(ctx, finder.ListSites()); len(silent) == 0 {
		k.AwaitNewcomers(ctx, finder.Routes, nil)
	}
}

// CatchUp returns when the policies have seen what has changed in a branch while it was silent. isFromParent says that
// the work for it comes from above, where any policy may read records.
func (k *Keeper) CatchUp(ctx context.Context, link *session.Session, isFromParent bool) {
	if !isFromParent && !k.access.Policy().ReadsSites() {
		return
	}

	isUnasked := func(s *site) bool { return s.began.Before(link.Since()) }
	k.Refresh(ctx, k.selectSites(link, isUnasked))

	hasReturnedChanged := func(s *site) bool {
		return !s.changed.Before(link.Since()) && s.changed.Sub(link.Since()) < askTime && time.Since(s.changed) < newsTime
	}
	if isFromParent && len(k.selectSites(link, hasReturnedChanged)) > 0 {
		_ = await.Sleep(ctx, newsTime) // The caller looks at its context itself.
	}
}

// selectSites returns the paths of some sub-overlords in the branch of a session.
func (k *Keeper) selectSites(link *session.Session, fits func(*site) bool) (paths []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, via := range k.Directory.Last().ListSites() {
		branch, _, _ := strings.Cut(via, "/")
		if branch == link.Peer().Name && fits(k.findSiteLocked(via)) {
			paths = append(paths, via)
		}
	}
	return paths
}

// AskSites returns the routes to those of some machines that are below sub-overlords, with records of this moment.
func (k *Keeper) AskSites(ctx context.Context, machines []string) (*groupmembers.Finder, *apipb.Coverage) {
	f := groupmembers.NewFinder(k.Directory.Now(), k.Storage, caller.ViewOf(ctx).Select(policy.Names, machines))
	silent := k.Refresh(ctx, f.ListSites())
	f.Directory = k.Directory.Last()
	return f, &apipb.Coverage{Silent: target.Fold(silent)}
}
