package overlord

import (
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/session"
	"dominion/target"
)

// holdsFor reports whether the overlord keeps a timed order from a peer until its time. A released
// agent would refuse it, or start it early; and live output needs the session that brings the call.
func (r *running) holdsFor(s *session.Session) bool {
	p := r.run.Plan
	return p.Order.Timed() && p.Order.Early(time.Now()) && (p.Stream || p.Rollout != nil || !s.PeerHas(session.FeatureAt))
}

// held returns the connected machines and sub-overlords for which holdsFor is true, folded.
func (r *running) held() string {
	peers := slices.Clone(r.run.Plan.Own())
	for _, b := range r.run.Plan.Reach.GetBelow() {
		peers = append(peers, b.Name)
	}
	var names []string
	for _, s := range r.o.fleet.of(peers) {
		if r.holdsFor(s) {
			names = append(names, s.Peer().Name)
		}
	}
	return target.Fold(names)
}

// awaitTime returns when a sub-overlord may be sent the order.
func (r *running) awaitTime(ctx context.Context, s *session.Session, withdraw <-chan struct{}) error {
	for r.holdsFor(s) {
		select {
		case <-time.After(time.Until(r.run.Plan.NextLook())):
		case <-withdraw:
			return errNotBegun
		case <-s.Done():
			return call.Errorf(call.NoSession, "%s", r.o.fleet.why(s.Peer().Name))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
