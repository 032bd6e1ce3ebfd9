package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/delivery"
	"dominion/internal/text/nameset"
)

// answerTime is how long a command waits to hear whether any machine accepts its rules.
const answerTime = 3 * time.Second

// withReceipt returns a copy of a shared message, which keeps one machine's answer.
func (k *Keeper) withReceipt(m delivery.Message, machine string) *delivery.Message {
	m.Receive = func(answer []byte) (delivery.Outcome, error) {
		var receipt rules.Receipt
		if len(answer) > rules.MaxReceipt || json.Unmarshal(answer, &receipt) != nil || receipt.Refused == nil {
			k.refusals.Delete(machine)
			return delivery.Confirmed, nil
		}
		k.refusals.Store(machine, receipt.Refused)
		return delivery.Recheck, nil
	}
	return &m
}

// isRefusedByAll reports whether a document has machines, and the own policy of each refuses it. It takes the result
// of listRecipients.
func (k *Keeper) isRefusedByAll(doc rules.Opened, recipients []string) bool {
	return len(recipients) > 0 && !slices.ContainsFunc(recipients, func(name string) bool {
		refused, found := k.refusals.Load(name)
		return !found || refused.(map[string]uint64)[doc.Group] != doc.Serial
	})
}

// listRecipients returns those who answer for a document: its machines here, and the sub-overlords that lead to others.
func (k *Keeper) listRecipients(ctx context.Context, doc rules.Opened) (recipients []string) {
	tree := k.Directory.Now()
	members := tree.Names.List()
	if doc.Group != rules.Everybody {
		own, _, _ := k.targets.FindMembers(ctx, doc.Group, members) // A group that is gone has no members.
		members = slices.Concat(own, selectNamedByParent(doc, members))
	}

	for _, name := range members {
		places := tree.Find(name)
		if len(places) == 0 { // It may enrol later.
			recipients = append(recipients, name)
		}
		for _, m := range places {
			if !m.IsOverlord || tree.Unheard.Has(name) { // A sub-overlord's own agent uses no shared rules.
				recipients = append(recipients, cmp.Or(m.Branch(), name))
			}
		}
	}
	return nameset.Sort(recipients)
}

// answerParent takes the parent's documents, and names those that all their machines below this overlord refuse.
func (k *Keeper) answerParent(ctx context.Context, raw []byte) (rules.Receipt, error) {
	if err := k.Inherit(ctx, raw); err != nil {
		return rules.Receipt{}, err
	}
	k.awaitAnswers(ctx, answerTime/2) // The parent must still be waiting afterwards.

	k.mu.Lock()
	docs := k.inherited
	k.mu.Unlock()
	refused := make(map[string]uint64)
	for _, doc := range docs {
		if k.isRefusedByAll(doc, k.listRecipients(ctx, doc)) {
			refused[doc.Group] = doc.Serial
		}
	}
	return rules.Receipt{Refused: refused}, nil
}

func (k *Keeper) awaitAnswers(ctx context.Context, limit time.Duration) {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()
	_ = k.sender.Await(ctx) // A machine that has not answered may accept its rules.
}

// checkAccepted delivers a new document, and returns an error if all its machines refuse it.
func (k *Keeper) checkAccepted(ctx context.Context, doc rules.Opened) error {
	recipients := k.listRecipients(ctx, doc)
	isOffline := func(name string) bool { return k.Fleet.Session(name) == nil }
	if len(recipients) == 0 || slices.ContainsFunc(recipients, isOffline) {
		return nil
	}

	k.awaitAnswers(ctx, answerTime)
	if !k.isRefusedByAll(doc, recipients) {
		return nil
	}
	return call.Errorf(call.Failed, "the rules for %s are stored, but apply nowhere: the own policy of each machine "+
		"refuses them; it must let %s call %s", doc.Group, doc.Signer.Identity.Name, rules.Right)
}
