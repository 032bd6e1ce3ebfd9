package jobs

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/target"
)

// holdsFor reports whether the overlord holds a timed order back from a peer until it is due. An older
// agent would refuse it or start it early, and live output needs the session that carried the call.
func (r *Running) holdsFor(s *session.Session) bool {
	p := r.Run.Plan
	return p.Order.Timed() && p.Order.Early(time.Now()) && (p.Stream || p.Rollout != nil || !s.PeerHas(session.FeatureAt))
}

// held returns the connected machines and sub-overlords for which holdsFor is true, folded.
func (r *Running) held() string {
	var names []string
	for _, s := range r.jm.Fleet.SessionsOf(peersOf(r.Run.Plan)) {
		if r.holdsFor(s) {
			names = append(names, s.Peer().Name)
		}
	}
	return target.Fold(names)
}

// awaitTime blocks while the order is held back from a sub-overlord.
func (r *Running) awaitTime(ctx context.Context, s *session.Session, withdraw <-chan struct{}) error {
	for r.holdsFor(s) {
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
