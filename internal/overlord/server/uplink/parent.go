package uplink

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"dominion/internal/minion"
	"dominion/internal/minion/agent"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// subRequest builds the request for all certificates that a sub-overlord needs from the root.
func (l *Link) subRequest() (pki.OverlordRequest, error) {
	pub, _ := l.Keys.LogKey.Public().(ed25519.PublicKey)
	return pki.NewOverlordRequest(l.Config.Name, l.Keys.Sub.TLS, l.Keys.Sub.Issuing, pub, l.Storage.LogID())
}

// Enrol gets this sub-overlord's certificates from its parent, unless it has them. It has no timeout.
func (l *Link) Enrol(ctx context.Context) error {
	if len(l.Config.Names) > 0 {
		l.Log.Warn("the names setting is ignored, because a sub-overlord's certificate contains only its own name",
			"name", l.Config.Name)
	}
	if l.Keys.RootCert == nil {
		if err := l.enrolWithParent(ctx); err != nil {
			return err
		}
	}
	cert, err := l.Dir.ReadFile(statedir.LogCert)
	if err != nil {
		return err
	}
	k, err := pki.OpenLogKey(l.Keys.RootCert, cert)
	if err != nil {
		return fmt.Errorf("read %s: %w", statedir.LogCert, err)
	}
	if k.LogID != l.Storage.LogID() || !k.PublicKey.Equal(l.Keys.LogKey.Public()) {
		return fmt.Errorf("read %s: it belongs to a different audit log (%s); restore store.db, log.key and log.crt "+
			"together", statedir.LogCert, k.LogID)
	}
	l.Storage.LogKeyCert.Store(&cert)
	return nil
}

func (l *Link) enrolWithParent(ctx context.Context) error {
	token, err := l.Config.JoinToken()
	if err != nil {
		return err
	}
	req, err := l.subRequest()
	if err != nil {
		return err
	}
	var said string
	l.Log.Info("asking the parent for this overlord's certificates", "parent", l.Parent.Address, "name", l.Config.Name,
		"fingerprint", pki.Fingerprint(l.Keys.Sub.TLS.Public()), "with_token", token != "")
	g, err := enrol.Ask(ctx, enrol.Options{
		Address: l.Parent.Address, Pin: l.Parent.Pin, Identity: pki.Identity{Role: pki.Overlord, Name: l.Config.Name},
		Key: crypto.Signer(l.Keys.Sub.TLS), Token: token, Overlord: &req, Dialer: l.Config.ParentDialer(),
		Progress: func(p enrol.Progress) { said = l.tellJoining(p, said) },
	})
	if err != nil {
		return err
	}
	err = l.Access.ChangeStanding(ctx, func(s *access.Standing) { *s = access.Standing{LacksCopy: true, LacksOwn: true} })
	if err != nil {
		return err
	}
	l.Parent.Name, l.Parent.RootHost = g.Overlord, g.RootHost
	if err := l.Parent.Save(l.Dir); err != nil {
		return err
	}
	if len(g.Revocations) > 0 {
		list, err := pki.ParseRevocations(g.Root, g.Revocations)
		if err != nil {
			return err
		}
		if _, err := l.storeList(ctx, g.Root, g.Revocations, list, "overlord/"+g.Overlord); err != nil {
			return err
		}
	}
	err = l.Keys.SaveGrant(pki.OverlordGrant{Leaf: g.Chain[0], Issuing: g.Issuing, Root: g.Root, LogKey: g.LogKey})
	if err != nil {
		return err
	}
	l.Log.Info("enrolled", "parent", g.Overlord, "root_host", g.RootHost, "until", g.Chain[0].NotAfter)
	return nil
}

// tellJoining logs a step of enrolment if its text differs from said, and returns the text.
func (l *Link) tellJoining(p enrol.Progress, said string) string {
	text := p.Detail
	if p.Err != nil {
		text = p.Err.Error()
	}
	switch {
	case text == said:
	case p.Err != nil:
		l.Log.Warn("cannot reach the parent overlord; trying again", "parent", l.Parent.Address, "error", p.Err)
	default:
		l.Log.Info("waiting for an operator to sign the certificate request", "parent", l.Parent.Address, "detail",
			p.Detail, "fingerprint", p.Fingerprint)
	}
	return text
}

// StartAgent creates the embedded agent, which the parent sees as a machine. The agent and the overlord
// both adopt the newer of their two revocation lists.
func (l *Link) StartAgent(ctx context.Context, fromParent ...session.Route) error {
	p := l.Parent
	agent, err := minion.NewEmbedded(minion.Embed{
		Name: l.Config.Name, State: filepath.Join(l.Dir.Path(), statedir.Agent), Parent: p.Name, Addresses: strings.Split(p.Address, ","), Trust: l.Trust, Key: l.Keys.Sub.TLS,
		Certificate: l.Keys.Server.Load, OnRevocations: l.onParentList, OnUnsupported: l.onUnsupportedParent,
		Host: parentHandler{l, fromParent}, Fleet: parentHandler{l: l},
		Events: l.Events.ParentFeed(), Confd: l.Config.Confd, Terminal: l.Config.Terminal,
		ModulesDir: l.Config.ModulesDir, ModulesPush: l.Config.ModulesPush, ModulesMemory: l.Config.ModulesMemory, Checks: l.Config.Checks, Version: l.Config.Version, Log: l.Log.With("part", "agent"),
		KeepRoster: l.Rosters.Inherit, Root: l.Config.Root,
		Inventory: l.Config.Inventory, OnRefused: func() { await.Notify(l.refused) }, Dialer: l.Config.ParentDialer(),
	})
	if err != nil {
		return err
	}
	if signed := l.Access.SignedRevocations(); len(signed) > 0 {
		if err := agent.TakeRevocations(signed); err != nil {
			return errors.Join(fmt.Errorf("pass the revocation list to the agent: %w", err), agent.Close())
		}
	}
	if held := agent.Revocations(); len(held) > 0 {
		if newest := held[0]; newest.List.Number() > l.Access.Revocations().Number() {
			// A failure must not prevent the start, and Part tries again.
			_, _ = l.storeList(ctx, l.Keys.RootCert, newest.Signed, newest.List, "overlord/"+p.Name)
			l.Access.SetRevocations(newest.Signed, newest.List)
		}
		l.Access.AddReturned(held.Union())
	}
	p.Agent = agent
	return nil
}

// onUnsupportedParent shuts operators out, because such a parent would never replace the copy of its policy.
func (l *Link) onUnsupportedParent(ctx context.Context) {
	if err := l.Access.ChangeStanding(ctx, func(s *access.Standing) { s.HasUnsupportedAbove = true }); err != nil {
		l.Log.Warn("cannot store that the parent is too old; trying again", "error", err)
	}
}

// Timing of a sub-overlord's renewals.
const (
	renewLook  = 15 * time.Second // between checks whether a renewal is due
	renewAgain = 10 * time.Minute // retry delay after a failure
	renewTime  = time.Minute      // timeout for the answer
)

// KeepRenewed renews the certificates through the parent at two thirds of their life, until ctx ends.
func (l *Link) KeepRenewed(ctx context.Context) error {
	whenDue(ctx, l.Keys.RenewAt, func() error {
		err := l.Renew(ctx)
		if err != nil && l.Keys.RenewAt().IsZero() { // a certificate is not valid yet, so there is no session
			err = l.Rejoin(ctx)
		}
		if err != nil && ctx.Err() == nil {
			l.Log.Warn("cannot renew this overlord's certificates; trying again", "until",
				l.Keys.Server.Load().Leaf.NotAfter, "error", err)
		}
		return err
	})
	return nil
}

// whenDue calls renew whenever it is due, until ctx ends, and retries a failure after renewAgain. It
// checks every renewLook, because the clock may jump. A zero due time is urgent: it is retried at each
// check. A passing failure is retried sooner, after pauses that double.
func whenDue(ctx context.Context, due func() time.Time, renew func() error) {
	backoff := retry.Backoff{First: renewLook, Most: renewAgain}
	for wait := time.Duration(0); ; {
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case now := <-timer.C:
			at := due()
			if now.Before(at) {
				wait = min(renewLook, at.Sub(now))
				continue
			}
			switch err := renew(); {
			case err == nil || at.IsZero():
				wait = renewLook
				backoff.Reset()
			case agent.IsPassingFailure(err):
				wait = backoff.Next()
			default:
				wait = renewAgain
			}
		}
	}
}
