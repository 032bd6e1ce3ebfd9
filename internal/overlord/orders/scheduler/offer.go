package scheduler

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/wire/session"
	"dominion/target"
)

const (
	confirmTime = 4 * time.Second // A command waits so long for the machines.
	maxWhy      = 300             // It counts the bytes of a peer's excuse.
)

// startTime is how long a new process waits for what may outdate its store: the parent's offer, or a machine that
// proves a snapshot. It is shorter than the time for which a new agent waits for an offer.
const startTime = 10 * time.Second

func (k *Keeper) newSender() *delivery.Sender {
	return delivery.New(k.Core, delivery.Kind{
		Method: session.MethodSchedules, Subject: "schedules", Version: k.findPlanNumber,
		Prepare: k.prepareOffers, PrepareInHold: k.prepareOffers,
		LogFailure: func(machine string, err error) {
			k.Log.Warn("cannot deliver schedules to the machine", "machine", machine, "error", err)
		},
	})
}

func (k *Keeper) prepareOffers(context.Context) (delivery.Compose, error) {
	maps.DeleteFunc(k.inquired, func(s *session.Session, _ bool) bool { return s.Err() != nil })
	return k.composeOffer, nil
}

// findPlanNumber returns the number of the present plan, or nil if there is none to offer.
func (k *Keeper) findPlanNumber() any {
	p := k.readPlan()
	awaitsParent := !p.hasHeardParent && !p.above.Now.IsZero() && time.Since(k.Started) < startTime
	if !k.mayOffer.Load() || !p.isInUse() || awaitsParent {
		return nil
	}
	return p.number
}

// awaitPeers returns the plan when the connected peers have it, or the time is over.
func (k *Keeper) awaitPeers(ctx context.Context, limit time.Duration) *plan {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()
	k.mayOffer.Store(true)
	_ = k.sender.Await(ctx) // MayRun names the machines that were not reached.

	k.confirmStops()
	k.publishNotices()
	return k.plan.Load()
}

// confirmStops takes the machines out of MayRun whose peer has accepted the present plan, or that have left the fleet.
// The plan keeps its number.
func (k *Keeper) confirmStops() {
	k.readPlan()
	k.mu.Lock()
	defer k.mu.Unlock()

	p := new(*k.plan.Load())
	p.versions = p.copyEntries()
	now, sure := k.TrustedTime()
	for _, e := range p.entries {
		isLeftAlone := p.isLeftAlone(e)
		e.MayRun = target.Fold(filter(unfold(e.MayRun), func(name string) bool {
			return p.via[name] != "" && (!sure || now.Before(e.MayRunUntil)) &&
				(isLeftAlone || !k.peers.hasConfirmed(p, e, name))
		}))
	}
	k.plan.Store(p)
}

func (k *Keeper) composeOffer(s *session.Session) *delivery.Message {
	p := k.readOfferedPlan()
	x := &exchange{k: k, session: s, peer: s.Peer(), offer: k.makeSessionOffer(p, s), sent: make(map[string]bool)}
	if !k.inquired[s] && p.isInquiring(time.Now()) {
		x.inquiry = new(inquiry)
	}

	number, digest := p.number, sha256.Sum256(fmt.Append(nil, encode(x.offer), p.isFromBackup))
	return &delivery.Message{
		Digest: digest, Encode: x.encodeOffer, Receive: x.readReceipt,
		OnConfirmed: func() { k.peers.noteAccepted(x.peer.Name, number) },
	}
}

// awaitsWitnesses reports whether a machine that has yet to connect could prove that one of some schedules comes
// from a snapshot.
func (k *Keeper) awaitsWitnesses(p *plan, ids []string) bool {
	if known, up := k.Fleet.Count(); k.Parent != nil || up >= known || time.Since(k.Started) >= startTime {
		return false
	}
	return slices.ContainsFunc(p.entries, func(e *entry) bool {
		return e.Since.Before(k.Started) && slices.Contains(ids, e.ID)
	})
}
