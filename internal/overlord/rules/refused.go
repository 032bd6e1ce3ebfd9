package rules

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/delivery"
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

// isRefusedByAll reports whether there are members, and the own policy of each refuses a document.
func (k *Keeper) isRefusedByAll(doc rules.Opened, members []string) bool {
	return len(members) > 0 && !slices.ContainsFunc(members, func(machine string) bool {
		refused, found := k.refusals.Load(machine)
		return !found || refused.(map[string]uint64)[doc.Group] != doc.Serial
	})
}

// listMembersInTree includes the machines below sub-overlords, which give no answer, and so may accept any rules.
func (k *Keeper) listMembersInTree(ctx context.Context, group string) []string {
	members := k.Directory.Now().Names.List()
	if group != rules.Everybody {
		members, _, _ = k.targets.FindMembers(ctx, group, members) // A group that is gone has no members.
	}
	return members
}

// checkAccepted delivers a new document, and returns an error if all its machines refuse it.
func (k *Keeper) checkAccepted(ctx context.Context, doc rules.Opened) error {
	members := k.listMembersInTree(ctx, doc.Group)
	if len(members) == 0 || slices.ContainsFunc(members, func(m string) bool { return k.Fleet.Session(m) == nil }) {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, answerTime)
	defer stop()
	_ = k.sender.Await(ctx) // A machine that has not answered may accept it.
	if !k.isRefusedByAll(doc, members) {
		return nil
	}
	return call.Errorf(call.Failed, "the rules for %s are stored, but apply nowhere: the own policy of each machine "+
		"refuses them; it must let %s call %s", doc.Group, doc.Signer.Identity.Name, rules.Right)
}
