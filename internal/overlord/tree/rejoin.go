package tree

import (
	"context"
	"time"

	"dominion/internal/enrol"
	"dominion/internal/pki"
)

// Times of asking a parent again that gives no session.
const (
	missLook  = time.Minute
	missAfter = 3                // looks that found no session
	missAgain = 10 * time.Minute // between two times of asking
	missTime  = 30 * time.Second // for one
)

// KeepEnrolled asks the parent for this overlord's certificates as at the first start,
// when there has been no session for some time. A parent that was made anew, or put
// back to an older store, does not know us; and with a certificate that has ended
// nobody gets a session. Whoever has the root's key decides: it gives the same ones
// again, or waits for an operator.
func (l *Link) KeepEnrolled(ctx context.Context) {
	ask := func() {
		if err := l.Rejoin(ctx); err != nil && ctx.Err() == nil {
			l.Log.Warn("no session with the parent, and it grants nothing", "parent", l.Parent.Address, "error", err)
		}
	}
	if l.ended() { // it was away for longer than its certificate's life
		ask()
	}
	whenMissed(ctx, func() bool { _, ok := l.Parent.Agent.Connected(); return ok }, ask)
}

// ended reports whether this overlord's certificate has: no session will come.
func (l *Link) ended() bool { return time.Now().After(l.Keys.Server.Load().Leaf.NotAfter) }

// whenMissed asks when there has been no session for missAfter looks, and again
// after missAgain, until ctx ends.
func whenMissed(ctx context.Context, connected func() bool, ask func()) {
	tick := time.NewTicker(missLook)
	defer tick.Stop()
	missed, asked := 0, time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if missed++; connected() {
			missed = 0
		}
		if now := time.Now(); missed >= missAfter && now.Sub(asked) >= missAgain {
			asked = now
			ask()
		}
	}
}

// Rejoin asks once, and when the certificate has ended until there is another. What is
// granted is taken if it is fresher than what is at hand.
func (l *Link) Rejoin(ctx context.Context) error {
	p := l.Parent
	l.renewing.Lock()
	defer l.renewing.Unlock()
	req, err := l.subRequest()
	if err != nil {
		return err
	}
	attempts := 0
	if !l.ended() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, missTime)
		defer cancel()
		attempts = 1
	}
	var said string
	g, err := enrol.Ask(ctx, enrol.Options{
		Address: p.Address, Pin: p.Pin, Identity: pki.Identity{Role: pki.Overlord, Name: l.Config.Name}, Key: l.Keys.Sub.TLS,
		Overlord: &req, Attempts: attempts, Progress: func(p enrol.Progress) { said = l.tellJoining(p, said) },
	})
	if err != nil {
		return err
	}
	if len(g.Revocations) > 0 {
		if err := p.Agent.TakeRevocations(g.Revocations); err != nil { // in force here, too: see onParentList
			return err
		}
	}
	granted := pki.OverlordGrant{Leaf: g.Chain[0], Issuing: g.Issuing, Root: g.Root, LogKey: g.LogKey}
	if l.Keys.CheckNewer(granted, time.Now()) != nil {
		return nil // the same again: the parent knows us now
	}
	if err := l.Keys.SaveGrant(granted); err != nil {
		return err
	}
	l.Registrar.SetIssuing(l.Keys.Issuing.Load())
	l.Log.Info("enrolled again", "parent", g.Overlord, "until", g.Chain[0].NotAfter)
	return nil
}
