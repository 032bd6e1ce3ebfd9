package jobs

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/target"
)

// isHeldBack reports whether the overlord keeps a timed order until it is due. Live output needs the session that
// carried the call, and a rollout decides here when each stage starts.
func (r *Running) isHeldBack() bool {
	p := r.Run.Plan
	return p.Order.Timed() && p.Order.Early(time.Now()) && (p.Stream || p.Rollout != nil)
}

// held returns the connected machines and sub-overlords from which the order is held back, folded.
func (r *Running) held() string {
	if !r.isHeldBack() {
		return ""
	}

	var names []string
	for _, s := range r.jm.Fleet.SessionsOf(peersOf(r.Run.Plan)) {
		names = append(names, s.Peer().Name)
	}
	return target.Fold(names)
}

// awaitTime blocks while the order is held back from a sub-overlord.
func (r *Running) awaitTime(ctx context.Context, s *session.Session, withdraw <-chan struct{}) error {
	for r.isHeldBack() {
		select {
		case <-time.After(time.Until(r.Run.Plan.NextLook())):
		case <-withdraw:
			return ErrNotBegun
		case <-s.Done():
			return call.Errorf(call.NoSession, "%s", r.jm.Fleet.WhyAway(s.Peer().Name))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
