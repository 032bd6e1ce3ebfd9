package former

import (
	"context"
	"crypto/sha256"
	"fmt"
	"reflect"
	"time"

	"dominion/internal/overlord/delivery"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

const (
	confirmTime = 4 * time.Second // A command waits so long for the machines.
	maxWhy      = 300             // It counts the bytes of a peer's excuse.
)

func (k *Keeper) newSender() *delivery.Sender {
	return delivery.New(k.Core, delivery.Kind{
		Method: session.MethodSchedules, Subject: "schedules", Version: k.updatePlan, OnTooOld: k.excuseOldPeer,
		DuringHold: true,
		Prepare:    func(context.Context) (delivery.Compose, error) { return k.composeOffer, nil },
		LogFailure: func(machine string, err error) {
			k.Log.Warn("schedules not delivered", "machine", machine, "error", err)
		},
	})
}

// updatePlan returns the version of the present plan, or nil if there is none to offer.
func (k *Keeper) updatePlan() any {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.mayOffer || !k.isInUseLocked() || k.awaitsParentLocked() {
		return nil
	}
	k.planLocked()
	return k.version
}

// awaitPeersLocked returns when the connected peers have the plan, or the time is over. It unlocks meanwhile.
func (k *Keeper) awaitPeersLocked(ctx context.Context, limit time.Duration) {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()
	k.mayOffer = true
	k.planLocked()

	k.mu.Unlock()
	_ = k.sender.Await(ctx) // MayRun names the machines that were not reached.
	k.mu.Lock()

	k.planLocked()
	k.confirmLocked()
	k.publishNoticesLocked()
}

// greeting records that a session has had what comes only before its first offer: an inquiry or an opening.
type greeting struct {
	wasEmptied bool // wasEmptied reports whether an opening has withdrawn schedules, which must return at once.
}

// composeOffer returns nil for a peer that would take a partial offer for a complete one, and drop all schedules.
func (k *Keeper) composeOffer(s *session.Session) *delivery.Message {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.Storage.Held() && !k.grounds.isHeld { // This session's HELLO may have begun the hold.
		k.planLocked()
	}
	k.noteVersionLocked(s)

	x := &exchange{k: k, session: s, peer: s.Peer(), offer: k.makeSessionOfferLocked(s), sent: make(map[string]bool)}
	_, isGreeted := k.greeted[s]
	switch {
	case isOutdated(s) && x.offer.IsPartial:
		return nil
	case isOutdated(s):
		adaptOffer(&x.offer)
		if x.peer.Role != pki.Overlord && !isGreeted && !k.grounds.isHeld {
			x.opening = k.makeOpeningLocked(x.offer, x.peer.Name)
		}
	case !isGreeted && k.isInquiring():
		x.inquiry = new(inquiry)
	}

	version, digest := k.version, sha256.Sum256(fmt.Append(nil, encode(x.offer), k.grounds.isHeld))
	return &delivery.Message{
		Digest: digest, Encode: x.encodeOffer, Receive: x.readReceipt,
		OnConfirmed: func() {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.accepted[x.peer.Name] = version
		},
	}
}

// excuseOldPeer writes the receipt of a peer that cannot have schedules.
func (k *Keeper) excuseOldPeer(s *session.Session) {
	name, below := s.Peer().Name, ""
	x := schedules.Excuse{Machines: name, Why: "the agent is too old for schedules; upgrade it"}
	if s.Peer().Role == pki.Overlord {
		below = k.Directory.Now().ListBelow(name).String()
		x = schedules.Excuse{Machines: below, Why: "overlord/" + name + " is too old for schedules; upgrade it"}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.accepted[name] = k.version
	k.keepReceiptLocked(name, schedules.Receipt{Machines: below, Unable: []schedules.Excuse{x}})
}

func (k *Keeper) keepReceiptLocked(name string, receipt schedules.Receipt) {
	if reflect.DeepEqual(receipt, k.tree.Receipts[name]) {
		return
	}

	if len(k.Directory.Last().SelectUnknown(unfold(receipt.Machines))) > 0 { // A released sub-overlord sends no news.
		k.Directory.Refresh()
	}
	k.tree.Receipts[name] = receipt
	if reflect.ValueOf(receipt).IsZero() {
		delete(k.tree.Receipts, name)
	}
	k.treeDirty = true
	k.replanLocked()
}

// boundReceipt keeps only what a peer of its role may say.
func boundReceipt(r schedules.Receipt, name string, isSub bool) schedules.Receipt {
	for _, id := range r.Lacks {
		r.Unable = append(r.Unable, schedules.Excuse{ID: id, Machines: r.Machines, Why: "the document was not accepted"})
	}
	r.Lacks, r.Unable = nil, r.Unable[:min(len(r.Unable), 10*schedules.Max)]
	r.Holdings, r.Renames = schedules.Holdings{}, r.Renames[:min(len(r.Renames), schedules.MaxRenames)]
	if !isSub {
		r = schedules.Receipt{Unable: r.Unable[:min(len(r.Unable), schedules.Max)]}
	}
	for i := range r.Unable {
		x := &r.Unable[i]
		if x.ID, x.Why = truncate.Line(x.ID, 2*sha256.Size), truncate.Line(x.Why, maxWhy); !isSub {
			x.Machines = name
		}
	}
	return r
}
