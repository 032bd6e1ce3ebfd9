package siterecords

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// RefreshForRights asks the sub-overlords whose word could take away a right that a request needs on some machines.
// For most requests there are none.
func (k *Keeper) RefreshForRights(ctx context.Context, r policy.Request, machines []string) {
	p := k.access.Policy()
	if p.ReadsSites() {
		k.AwaitCopy(ctx, machines)
	}
	d := k.Directory.Last()
	if !p.ReadsSites() || len(d.ListSites()) == 0 {
		return
	}

	withoutRecords := p.WithSites(func(machines []string) policy.Sites {
		return groupmembers.NewRights(d.OmitRecords(), k.Storage, machines)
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
		return !s.changed.Before(link.Since()) && s.changed.Sub(link.Since()) < askTime && s.reviewed.Before(s.changed)
	}
	mayMatterAbove := k.Directory.Last().Copy == nil || k.access.Policy().ReadsSites()
	if !isFromParent || !mayMatterAbove {
		return
	}
	for _, via := range k.selectSites(link, hasReturnedChanged) {
		k.awaitReview(ctx, link, via)
	}
}

// awaitReview returns when the overlords above have judged their work by the records of a site, or its branch is
// offline again. The caller looks at its context itself.
func (k *Keeper) awaitReview(ctx context.Context, link *session.Session, via string) {
	for link.Err() == nil {
		began := time.Now()
		if _, err := k.askForReview(ctx, via); err == nil {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.findSiteLocked(via).reviewed = began
			return
		}
		if await.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

// askForReview has the overlords above fetch the records of the overlord at a path from here, and stop what they deny.
func (k *Keeper) askForReview(ctx context.Context, via string) (unconfirmed []string, err error) {
	if k.Parent == nil {
		return nil, nil
	}
	ctx, stop := context.WithTimeout(ctx, confirmTime)
	defer stop()
	var out session.ReviewResult
	err = k.Parent.Agent.Ask(ctx, session.MethodReview, session.ReviewArgs{Path: via}, &out)
	return selectValidNames(out.Unconfirmed), err
}

// answerReview answers session.review.
func (k *Keeper) answerReview(
	ctx context.Context, s *session.Session, args session.ReviewArgs,
) (out session.ReviewResult, _ error) {
	sub := s.Peer().Name
	via := strings.TrimSuffix(sub+"/"+args.Path, "/")
	if !nameset.Contains(k.Directory.Now().ListSites(), via) {
		return out, call.Errorf(call.Denied, "%.80q is not a sub-overlord", via)
	}
	if err := k.refreshSite(ctx, via); err != nil {
		return out, err
	}
	if k.access.Policy().ReadsSites() {
		if err := k.AllParts.ReviewWork(ctx, sub); err != nil {
			return out, err
		}
	}

	above, err := k.askForReview(ctx, via)
	below := k.awaitSites(ctx, subquery.LimitWait(ctx, confirmTime), k.Directory.Last().ListSitesSharingWith(via))
	return session.ReviewResult{Unconfirmed: slices.Concat(above, below)}, err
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
