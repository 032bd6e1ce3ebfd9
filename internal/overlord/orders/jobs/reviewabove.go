package jobs

import (
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/wire/session"
)

// reviewAboveTime limits how long an operator's change waits for the overlords above.
const reviewAboveTime = 3 * time.Second

// reviewAbove returns when the policies above have judged their open jobs by the present records of an overlord. path
// leads from here to it. If they cannot be asked, they do so after the next news.
func (jm *Manager) reviewAbove(ctx context.Context, path string) {
	isJudgedAbove := func(r *Running) bool { return r.Run.Plan.Part && r.work.Operator != caller.Root }
	if jm.Parent == nil || !slices.ContainsFunc(jm.Table.All(), isJudgedAbove) {
		return
	}

	ctx, stop := context.WithTimeout(ctx, reviewAboveTime)
	defer stop()
	if err := jm.Parent.Agent.Ask(ctx, session.MethodReview, session.ReviewArgs{Path: path}, &struct{}{}); err != nil {
		jm.Log.Debug("the parent did not recheck the permissions of its jobs", "error", err)
	}
}

// answerReview answers session.MethodReview.
func (jm *Manager) answerReview(ctx context.Context, s *session.Session, args session.ReviewArgs) (struct{}, error) {
	path := s.Peer().Name
	if args.Path != "" {
		path += "/" + args.Path
	}
	if !slices.Contains(jm.Directory.Last().ListSites(), path) {
		return struct{}{}, call.Errorf(call.Denied, "%.80q is not a sub-overlord", path)
	}

	jm.targets.Records.Refresh(ctx, []string{path})
	if jm.access.Policy().ReadsSites() {
		jm.Review()
	}
	jm.reviewAbove(ctx, path)
	return struct{}{}, nil
}
