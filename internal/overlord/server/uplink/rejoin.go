package uplink

import (
	"context"
	"errors"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// Timing of the attempts to enrol again while there is no session with the parent.
const (
	missLook  = time.Minute
	missAfter = 3                // consecutive checks without a session
	missAgain = 10 * time.Minute // between two attempts
	missTime  = 30 * time.Second // timeout of one attempt
)

// KeepEnrolled enrols again, as at the first start, after some time without a session. A parent that was
// reinstalled or restored from an older store does not know this overlord, and an expired certificate gets
// no session. The holder of the root key returns the same certificates or waits for an operator.
func (l *Link) KeepEnrolled(ctx context.Context) {
	var asking sync.Mutex
	ask := func() {
		asking.Lock()
		defer asking.Unlock()
		err := l.Rejoin(ctx)
		if err != nil && ctx.Err() == nil {
			l.Log.Warn("no session with the parent overlord, and cannot get new certificates from it", "parent",
				l.Parent.CurrentAddress(), "error", err)
		}
		if errors.Is(err, enrol.ErrRejected) { // It was revoked while it was away, so it has no list that says so.
			l.Jobs.StopInherited()
			l.Parent.Agent.Dismiss(err.Error())
			_, _ = l.Schedules.Inherit(ctx, []byte("{}")) // An empty offer is valid.
			if err := l.Rules.Inherit(ctx, []byte("[]")); err != nil {
				l.Log.Error("cannot remove the parent's rules from the store", "error", err)
			}
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { l.whenRefused(ctx, ask) })
	if l.certExpired() { // the certificate expired while the overlord was down
		ask()
	}
	whenMissed(ctx, func() bool { _, ok := l.Parent.Agent.Connected(); return ok }, ask)
}

// whenRefused calls ask as soon as the parent refuses this overlord's certificate, and at most every missAgain.
func (l *Link) whenRefused(ctx context.Context, ask func()) {
	for {
		select {
		case <-l.refused:
			ask()
		case <-ctx.Done():
		}
		if await.Sleep(ctx, missAgain) != nil {
			return
		}
	}
}

// certExpired reports whether this overlord's certificate has expired, so that it cannot get a session.
func (l *Link) certExpired() bool { return time.Now().After(l.Keys.Server.Load().Leaf.NotAfter) }

// whenMissed calls ask after missAfter checks without a session, then every missAgain, until ctx ends.
func whenMissed(ctx context.Context, connected func() bool, ask func()) {
	missed, asked := 0, time.Time{}
	for range await.Ticks(ctx, missLook) {
		if missed++; connected() {
			missed = 0
		}
		if now := time.Now(); missed >= missAfter && now.Sub(asked) >= missAgain {
			asked = now
			ask()
		}
	}
}

// Rejoin requests certificates as at the first start, and keeps them if they are newer. It makes one
// attempt, or keeps trying if the current certificate has expired.
func (l *Link) Rejoin(ctx context.Context) error {
	p := l.Parent
	l.renewing.Lock()
	defer l.renewing.Unlock()
	req, err := l.subRequest()
	if err != nil {
		return err
	}
	attempts := 0
	if !l.certExpired() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, missTime)
		defer cancel()
		attempts = 1
	}
	var said string
	g, err := enrol.Ask(ctx, enrol.Options{
		Address: p.CurrentAddress(), Pin: p.Pin, Identity: pki.Identity{Role: pki.Overlord, Name: l.Config.Name}, Key: l.Keys.Sub.TLS,
		Overlord: &req, Attempts: attempts, Progress: func(p enrol.Progress) { said = l.tellJoining(p, said) },
		Dialer: l.Config.ParentDialer(),
		OnRejected: func(list []byte) { // It stops the machines and overlords below this one too.
			if err := p.Agent.TakeRevocations(list); err != nil {
				l.Log.Warn("revocation list not accepted", "parent", p.Name, "error", err)
			}
		},
	})
	if err != nil {
		return err
	}
	if len(g.Revocations) > 0 {
		if err := p.Agent.TakeRevocations(g.Revocations); err != nil { // onParentList applies it to the overlord too
			return err
		}
	}
	granted := pki.OverlordGrant{Leaf: g.Chain[0], Issuing: g.Issuing, Root: g.Root, LogKey: g.LogKey}
	if l.Keys.CheckNewer(granted, time.Now()) != nil {
		return nil // the same certificates; the parent knows this overlord again
	}
	if err := l.Keys.SaveGrant(granted); err != nil {
		return err
	}
	l.Registrar.SetIssuing(l.Keys.Issuing.Load())
	l.Log.Info("enrolled again", "parent", g.Overlord, "until", g.Chain[0].NotAfter)
	return nil
}
