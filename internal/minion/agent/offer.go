package agent

import (
	"context"
	"crypto/sha256"

	"dominion/internal/wire/session"
)

// SetOffer sets this machine's offer beyond its agent's methods, a module.Offer in JSON.
func (a *Agent) SetOffer(offer []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.offer = offer
}

// TellOffer announces the offer on every session, and returns when each has succeeded or failed.
func (a *Agent) TellOffer(ctx context.Context) { a.SendAndWait(ctx, a.reports.offer) }

func (a *Agent) currentOffer() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.offer
}

// offerDigest returns the offer's digest for HELLO, or nil if there is no offer.
func (a *Agent) offerDigest() []byte {
	offer := a.currentOffer()
	if len(offer) == 0 {
		return nil
	}
	sum := sha256.Sum256(offer)
	return sum[:]
}

func (a *Agent) answerOffer([]byte) (session.OfferResult, error) {
	return session.OfferResult{Offer: a.currentOffer()}, nil
}

// sendOffer announces the offer to the overlord if it has changed.
func (a *Agent) sendOffer(ctx context.Context, l *Link) error {
	digest := a.offerDigest()
	if string(digest) == l.offered {
		return nil
	}

	l.offered = "unknown" // A call that fails may have arrived.
	newest := func() any {
		digest = a.offerDigest()
		return session.OfferArgs{Digest: digest}
	}
	err := l.Ask(ctx, session.MethodOffer, newest, nil)
	if err != nil {
		a.log.Warn("cannot report the custom modules to the overlord", "overlord", l.peer, "error", err)
		return err
	}
	l.offered = string(digest)
	return nil
}
