package sharedrules

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/text/nameset"
)

// answerTime is how long a command waits to hear whether any machine accepts its rules.
const answerTime = 3 * time.Second

// withReceipt returns a copy of a shared message, which keeps one peer's answer.
func (k *Keeper) withReceipt(m delivery.Message, peer string) *delivery.Message {
	m.Receive = func(answer []byte) (delivery.Outcome, error) {
		var receipt rules.Receipt
		isValid := len(answer) <= rules.MaxReceipt && json.Unmarshal(answer, &receipt) == nil
		if isValid && len(receipt.Refused)+len(receipt.Unused) > 0 {
			k.receipts.Store(peer, receipt)
		} else {
			k.receipts.Delete(peer)
		}
		return delivery.Confirmed, nil
	}
	return &m
}

// listRecipients returns the peers that answer for a document: first those that lead to its known machines, and then
// each connected sub-overlord, since it may have machines and members of its own.
func (k *Keeper) listRecipients(ctx context.Context, doc rules.Opened) (recipients []string) {
	tree := k.Directory.Now()
	members := tree.Names.List()
	if doc.Group != rules.Everybody {
		own, _ := k.findMembers(ctx, doc.Group, members) // A group that is gone has no members.
		members = slices.Concat(own, selectNamedByParent(doc, members))
	}

	for _, name := range members {
		for _, m := range tree.Find(name) {
			if !m.IsOverlord || tree.Unheard.Has(name) { // A sub-overlord's own agent uses no shared rules.
				recipients = append(recipients, cmp.Or(m.Branch(), name))
			}
		}
	}
	return slices.Concat(nameset.Sort(recipients), slices.DeleteFunc(k.Fleet.Subs(), k.isOffline))
}

func (k *Keeper) isOffline(peer string) bool { return k.Fleet.Session(peer) == nil }

// readReceipts reports whether a machine behind the peers may use a document, and otherwise whether any refuses it.
func (k *Keeper) readReceipts(doc rules.Opened, peers []string) (mayApply, isRefused bool) {
	for _, peer := range peers {
		stored, _ := k.receipts.Load(peer)
		receipt, _ := stored.(rules.Receipt)
		switch doc.Serial {
		case receipt.Refused[doc.Group]:
			isRefused = true
		case receipt.Unused[doc.Group]:
		default:
			return true, false
		}
	}
	return false, isRefused
}

// askMachines delivers the documents, and names those that apply nowhere. It trusts no earlier answer of a machine that
// responds in time, because its policy may have changed. An offline machine may accept any document.
func (k *Keeper) askMachines(ctx context.Context, limit time.Duration, docs ...rules.Opened) rules.Receipt {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()

	recipients := make(map[*rules.Opened][]string)
	for _, doc := range docs {
		if peers := k.listRecipients(ctx, doc); !slices.ContainsFunc(peers, k.isOffline) {
			recipients[&doc] = peers
		}
	}

	// One machine that accepts settles the question, so a large group is rarely asked as a whole.
	for _, most := range []int{1, math.MaxInt} {
		if len(recipients) == 0 {
			break
		}
		for _, peers := range recipients {
			for _, peer := range peers[:min(most, len(peers))] {
				k.sender.Repeat(peer)
			}
		}
		_ = k.sender.Await(ctx) // A machine that has not answered may accept its rules.
		maps.DeleteFunc(recipients, func(doc *rules.Opened, peers []string) bool {
			mayApply, _ := k.readReceipts(*doc, peers[:min(most, len(peers))])
			return mayApply
		})
	}

	receipt := rules.Receipt{Refused: make(map[string]uint64), Unused: make(map[string]uint64)}
	for doc, peers := range recipients {
		if _, isRefused := k.readReceipts(*doc, peers); isRefused {
			receipt.Refused[doc.Group] = doc.Serial
		} else {
			receipt.Unused[doc.Group] = doc.Serial
		}
	}
	return receipt
}

// answerParent takes the parent's documents, and names those that apply nowhere below this overlord.
func (k *Keeper) answerParent(ctx context.Context, raw []byte) (rules.Receipt, error) {
	if err := k.Inherit(ctx, raw); err != nil {
		return rules.Receipt{}, err
	}

	k.mu.Lock()
	docs := k.inherited
	k.mu.Unlock()
	return k.askMachines(ctx, answerTime/2, docs...), nil // The parent must still be waiting afterwards.
}

// isRefusedByAll reports whether a document has rules and machines, and the own policy of each machine refuses it.
func (k *Keeper) isRefusedByAll(ctx context.Context, doc rules.Opened) bool {
	return len(doc.Rules) > 0 && len(k.askMachines(ctx, answerTime, doc).Refused) > 0
}

// checkAccepted delivers a new document, and returns an error if all its machines refuse it.
func (k *Keeper) checkAccepted(ctx context.Context, doc rules.Opened) error {
	if !k.isRefusedByAll(ctx, doc) {
		return nil
	}
	return call.Errorf(call.Failed, "the rules for %s were stored, but every machine's own policy refuses them; "+
		"that policy must allow %s to call %s", doc.Group, doc.Signer.Identity.Name, rules.Right)
}
