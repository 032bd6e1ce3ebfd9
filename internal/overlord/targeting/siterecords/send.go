package siterecords

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// copies is the state of the copies that go down.
type copies struct {
	sender *delivery.Sender
	wake   chan struct{} // wake has a value when a change should not wait for the sender's pause.

	building sync.Mutex
	built    *offer

	mu        sync.Mutex
	confirmed map[string]confirmation // The key is a direct sub-overlord.
	stored    map[string]confirmation
	merges    map[string]mergeState
}

// offer is what the direct sub-overlords are to get at one moment. It never changes.
type offer struct {
	offerStamp
	branches map[string]*snapshot // branches is nil while no copy is sent.
}

// offerStamp identifies all that an offer is made from.
type offerStamp struct {
	stamp
	revocations uint64
	sendsCopies bool
	isReady     bool // isReady is false while this overlord's data may be those of a backup.
}

func (k *Keeper) prepareCopies() {
	c := &k.copies
	c.wake = make(chan struct{}, 1)
	c.built = new(offer)
	c.confirmed = make(map[string]confirmation)
	c.merges = make(map[string]mergeState)
	c.sender = delivery.New(k.Core, delivery.Kind{
		Method: session.MethodLimits, Subject: "policy", OnlySubs: true,
		Version: func() any {
			if len(k.Fleet.Subs()) == 0 {
				return nil
			}
			return k.readOfferStamp()
		},
		Prepare: k.prepareTransfers, PrepareInHold: k.prepareTransfers,
	})
}

func (k *Keeper) prepareTransfers(context.Context) (delivery.Compose, error) {
	o := k.readOffer()
	return func(s *session.Session) *delivery.Message { return k.newTransfer(o, s.Peer().Name) }, nil
}

func (k *Keeper) readOfferStamp() offerStamp {
	k.own.mu.Lock()
	now := offerStamp{stamp: k.readStampLocked()}
	k.own.mu.Unlock()

	now.revocations = k.access.Revocations().Number()
	now.sendsCopies = !k.access.Standing().HasUnsupportedAbove
	now.isReady = now.sendsCopies && !k.access.AwaitsRecords() && k.checkMayShareRecords() == nil
	return now
}

// readOffer returns the present offer.
func (k *Keeper) readOffer() *offer {
	c := &k.copies
	c.building.Lock()
	defer c.building.Unlock()

	next := &offer{offerStamp: k.readOfferStamp()}
	if next.offerStamp == c.built.offerStamp {
		return c.built
	}
	if next.isReady {
		next.branches = k.collectCopies(next.stamp, c.built.branches)
	}
	c.built = next
	return next
}

// collectCopies returns the copy of each direct sub-overlord.
func (k *Keeper) collectCopies(now stamp, last map[string]*snapshot) map[string]*snapshot {
	d := now.directory
	own, findMarks := k.readMarks(now)
	own.Policies = now.policy.ListTexts()
	var catalogue session.GroupCatalogue
	for _, l := range d.Copy.ListLevels() {
		catalogue.Above = append(catalogue.Above, l.Level)
	}
	catalogue.Above = append(catalogue.Above, session.Level{Name: k.Config.Name, GroupCatalogue: own})

	all := make(map[string]*snapshot)
	machines := d.ListBranches()
	for _, sub := range k.Fleet.Subs() {
		names := nameset.Of(slices.DeleteFunc(machines[sub], d.AwaitsCopy)...)
		next := newSnapshot(names, last[sub], func(name string) session.MachineRecord {
			record, isTrusted := d.FindRecordFor(sub, name)
			if marks := findMarks(name); isTrusted && !marks.IsEmpty() {
				marks.Author = k.Config.Name
				record.Above = append(slices.Clip(record.Above), marks)
			}
			return record
		})
		next.catalogue = catalogue
		next.catalogue.SharesMachines = d.Copy.SharesMachines() || len(d.ListSitesSharingWith(sub)) > 0
		all[sub] = next.follow(last[sub], next.digestContent)
	}
	return all
}

// SendCopiesSoon has a change sent to the sites without waiting for them.
func (k *Keeper) SendCopiesSoon() { await.Notify(k.copies.wake) }

func (k *Keeper) sendCopiesOnDemand(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.copies.wake:
		}
		began := time.Now()
		k.copies.sender.Send(ctx)
		_ = await.Sleep(ctx, min(2*time.Since(began), time.Second/2)) // A wave of changes must not take a whole core.
	}
}

// transfer brings one version of its copy to one session.
type transfer struct {
	k    *Keeper
	sub  string
	copy *snapshot // copy is nil if there is none to send.
	args session.LimitsArgs
	// policy is the digest of this overlord's policy in the copy.
	policy string

	text     []byte // text is nil until it is known what the sub-overlord lacks.
	offset   int
	isAGuess bool // isAGuess reports whether text rests on what the sub-overlord confirmed earlier.
}

func (k *Keeper) newTransfer(o *offer, sub string) *delivery.Message {
	t := &transfer{k: k, sub: sub, copy: o.branches[sub], policy: o.policy.Digest()}
	t.args = session.LimitsArgs{NeedsCopy: true, SendsCopies: o.sendsCopies}
	if t.copy != nil {
		t.args.Version = t.copy.version
		t.args.Revocations = o.revocations
	}
	digest := delivery.NewMessage(t.args).Digest
	return &delivery.Message{Digest: digest, Encode: t.encodeCall, Receive: t.receiveAnswer}
}

// encodeCall sends a difference with the first call. A whole copy waits until the sub-overlord has said what it has.
func (t *transfer) encodeCall() []byte {
	if t.copy != nil && t.text == nil {
		known := t.k.findConfirmation(t.sub).Version
		if _, isChange := t.copy.findChanges(known); isChange && known != t.copy.version {
			t.encodeDifference(known)
			t.isAGuess = true
		}
	}

	args := t.args
	if t.text != nil {
		args.Part = cutPart(t.text, t.offset)
		t.offset += len(args.Part.Data)
	}
	return delivery.NewMessage(args).Encode()
}

func (t *transfer) encodeDifference(known string) {
	t.text, _ = json.Marshal(t.copy.makePage(session.DirectoryArgs{Known: known}, math.MaxInt)) // It cannot fail.
	t.args.From = known
	t.offset = 0
	t.isAGuess = false
}

func (t *transfer) receiveAnswer(answer []byte) (delivery.Outcome, error) {
	var got session.LimitsResult
	if err := json.Unmarshal(answer, &got); err != nil {
		return 0, call.Errorf(call.Invalid, "its answer is malformed: %v", err)
	}

	isInProgress := t.text != nil && got.Version == t.args.From && t.offset < len(t.text)
	switch {
	case t.copy == nil:
		return delivery.Confirmed, nil
	case got.Version == t.copy.version:
		t.k.noteConfirmation(t.sub, t.policy, got)
		if len(got.Unconfirmed) > 0 || got.Revocations < t.args.Revocations {
			return delivery.Recheck, nil
		}
		return delivery.Confirmed, nil
	case isInProgress:
		return delivery.Incomplete, nil
	case t.text != nil && !t.isAGuess:
		return 0, call.Errorf(call.Invalid, "it has not taken the policy and the labels")
	case got.Version != "" && !t.k.mayOverwrite(t.sub):
		return 0, call.Errorf(call.Busy, "its copy is being compared with the restored store")
	}
	t.encodeDifference(got.Version)
	return delivery.Incomplete, nil
}
