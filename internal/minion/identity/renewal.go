package identity

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"time"

	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/sys/retry"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Times of renewal.
const (
	renewLook  = 10 * time.Second // between checks of the clock, which may have been set
	renewRetry = 10 * time.Minute // after a failed renewal, with up to as much jitter
	renewTime  = time.Minute      // for the overlord to answer
)

// renewals renews each certificate as soon as it is due and there is a session.
func (k *Keeper) renewals(ctx context.Context) {
	later := make(map[string]time.Time) // next retry by overlord, on the monotonic clock
	pauses := make(map[string]*retry.Backoff)
	timer := time.NewTimer(0)
	defer timer.Stop()
	clock, busy := wallclock.New(wallclock.Of(k.cfg.Now), wallclock.Mark{}), make(map[string]time.Time)
	for {
		select {
		case <-timer.C:
		case <-k.wake:
			clear(later)
		case <-ctx.Done():
			return
		}
		clock.Look()
		if by := clock.Jumped(); by != 0 {
			k.log.Info("the system clock changed; checking the certificates", "by", by.Round(time.Second).String())
			clear(later)
		}
		for _, overlord := range k.enrolledWith() {
			if !k.due(overlord) || time.Now().Before(later[overlord]) || k.agent.Done(overlord) == nil {
				continue // the next session wakes us
			}
			if k.interrupts(overlord, busy) {
				continue
			}
			if err := k.renew(ctx, overlord); err == nil {
				delete(pauses, overlord)
			} else if ctx.Err() == nil {
				k.log.Warn("cannot renew the certificate; retrying", "overlord", overlord, "error", err)
				pause := renewRetry + rand.N(renewRetry)
				if agent.IsPassingFailure(err) { // It is repeated soon: a jump of the clock may have ended the certificate.
					pauses[overlord] = cmp.Or(pauses[overlord], &retry.Backoff{First: renewLook, Most: 2 * renewRetry})
					pause = pauses[overlord].Next()
				}
				later[overlord] = time.Now().Add(pause)
			}
		}
		timer.Reset(renewLook + rand.N(time.Second))
	}
}

// interrupts reports whether a renewal must wait because it would cut a session with pending calls. An
// overlord that dials this machine redials at once after a renewal. busy holds the start of each wait.
func (k *Keeper) interrupts(overlord string, busy map[string]time.Time) bool {
	if l := k.agent.FindLink(overlord); l != nil && !l.Session().Dialled() && k.busy(overlord) {
		if busy[overlord].IsZero() {
			busy[overlord] = time.Now()
		}
		if time.Since(busy[overlord]) < k.agent.QuietLimit() {
			return true
		}
	}
	delete(busy, overlord)
	return false
}

// due reports whether the certificate from an overlord is to be renewed now.
func (s *Store) due(overlord string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.certs[overlord]
	return c != nil && dueAt(c.leaf(), s.cfg.Now())
}

// dueAt is pki.Due with a different time for each certificate, so that machines that enrolled together do
// not renew together.
func dueAt(leaf *x509.Certificate, now time.Time) bool {
	return now.Before(leaf.NotBefore) || !now.Before(pki.SpreadAt(leaf))
}

// early reports whether the certificate from an overlord is not valid yet: it was granted
// by a clock that was ahead, or this clock is behind.
func (s *Store) early(overlord string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.certs[overlord]
	return c != nil && s.cfg.Now().Before(c.leaf().NotBefore)
}

// renew gets and stores a fresh certificate, and reconnects with it.
func (k *Keeper) renew(ctx context.Context, overlord string) error {
	ctx, stop := context.WithTimeoutCause(ctx, renewTime, call.Errorf(call.Timeout, "no answer within %s", renewTime))
	defer stop()
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Minion, Name: k.cfg.Name}, k.key)
	if err != nil {
		return err
	}
	var granted session.RenewResult
	if err := k.agent.Ask(ctx, overlord, session.MethodRenew, session.RenewArgs{CSR: csr}, &granted); err != nil {
		return fmt.Errorf("renew with overlord/%s: %w", overlord, err)
	}
	certs, err := pki.ParseChain(granted.Chain)
	if err != nil {
		return fmt.Errorf("renew with overlord/%s: %w", overlord, err)
	}
	c, err := k.credential(overlord, certs)
	if err != nil {
		return fmt.Errorf("renew with overlord/%s: %w", overlord, err)
	}
	// Do not compare end dates: the current certificate may come from a clock that was ahead.
	if leaf, now := c.leaf(), k.cfg.Now(); pki.Due(leaf, now) {
		return fmt.Errorf("renew with overlord/%s: the new certificate is valid from %s until %s, so it is already "+
			"due for renewal by this machine's clock (%s); check both clocks",
			overlord, stamp(leaf.NotBefore), stamp(leaf.NotAfter), stamp(now))
	}
	if err := k.keepCredential(c); err != nil {
		return err
	}
	k.log.Info("certificate renewed", "overlord", overlord, "until", stamp(c.leaf().NotAfter))
	k.Reconnect(ctx, overlord)
	return nil
}

// Reconnect replaces the current session with one that uses the newest certificate. The side that dialled
// dials again.
func (k *Keeper) Reconnect(ctx context.Context, overlord string) {
	l := k.agent.FindLink(overlord)
	if l == nil || l.Session().Dialled() { // without a session, a dial with the old certificate may be under way
		k.mu.Lock()
		defer k.mu.Unlock()
		if c := k.fresh[overlord]; c != nil {
			close(c)
			delete(k.fresh, overlord)
		}
		return
	}
	err := k.agent.Ask(ctx, overlord, session.MethodReconnect, struct{}{}, &struct{}{})
	if err != nil && k.agent.FindLink(overlord) == l { // The call was lost. The overlord redials after the close.
		l.Session().Close(call.OK, "certificate renewed; connecting again")
	}
}

// renewed returns a channel that is closed when the certificate from an overlord is next renewed.
func (s *Store) renewed(overlord string) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.fresh[overlord]
	if c == nil {
		if s.fresh == nil {
			s.fresh = make(map[string]chan struct{})
		}
		c = make(chan struct{})
		s.fresh[overlord] = c
	}
	return c
}
