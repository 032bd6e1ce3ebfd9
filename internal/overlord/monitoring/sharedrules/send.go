package sharedrules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// inForce returns the documents to send, those for everybody last.
func (k *Keeper) inForce() (docs []rules.Opened) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range k.own {
		if len(d.Rules) > 0 && k.whyNot(d, true) == nil {
			docs = append(docs, d.Opened)
		}
	}
	for _, d := range k.inherited {
		overridden := slices.ContainsFunc(docs, func(x rules.Opened) bool { return x.Group == d.Group })
		if !overridden && k.whyNot(groupRules{Opened: d}, false) == nil {
			docs = append(docs, d)
		}
	}
	rank := func(d rules.Opened) string { return fmt.Sprint(d.Group == rules.Everybody, d.Group) } // "false" sorts first
	slices.SortFunc(docs, func(a, b rules.Opened) int {
		return cmp.Compare(rank(a), rank(b))
	})
	return docs
}

// readVersion identifies all that decides which machine has which rules. It is nil if no machine can have any.
func (k *Keeper) readVersion() any {
	k.mu.Lock()
	defer k.mu.Unlock()
	// After a restore, machines may have rules that were lost with the store.
	view := k.access.InForce()
	if len(k.own) == 0 && k.inherited == nil && !view.Restore.HasHappened() {
		return nil
	}
	return [3]any{k.changes.Load(), view.Version, k.Storage.DB.ChangedMachines.Version()} // Groups may read facts.
}

// prepareMessages finds the members of the groups. Machines with the same documents share a message.
func (k *Keeper) prepareMessages(ctx context.Context) (_ delivery.Compose, err error) {
	docs := k.inForce()
	members := make([][]string, len(docs))
	below := make([]groupBelow, len(docs))
	for i, d := range docs {
		if members[i], err = k.members(ctx, d); err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			return nil, err
		}
		below[i] = k.findGroupBelow(ctx, d)
	}

	messages := make(map[string]*delivery.Message)
	return func(s *session.Session) *delivery.Message {
		peer := s.Peer().Name
		if s.Peer().Role == pki.Overlord {
			return k.withReceipt(*delivery.NewMessage(listForSub(docs, below, peer)), peer)
		}

		chosen := make([]bool, len(docs))
		for i := range docs {
			_, chosen[i] = slices.BinarySearch(members[i], peer)
		}
		key := fmt.Sprint(chosen)
		if messages[key] == nil {
			messages[key] = delivery.NewMessage(listForMachine(docs, chosen))
		}
		return k.withReceipt(*messages[key], peer)
	}, nil
}

// listForSub returns all documents, with their members.
func listForSub(docs []rules.Opened, groups []groupBelow, sub string) []rules.Signed {
	list := []rules.Signed{}
	for i, d := range docs {
		list = append(list, groups[i].describeTo(sub, d.Signed))
	}
	return list
}

// listForMachine returns the chosen documents.
func listForMachine(docs []rules.Opened, chosen []bool) []rules.Signed {
	list := []rules.Signed{}
	for i, d := range docs {
		if chosen[i] {
			list = append(list, groupBelow{}.describeTo("", d.Signed))
		}
	}
	return list
}

// Resend has the rules of every machine worked out again, and sent where they have changed.
func (k *Keeper) Resend() { k.changes.Add(1) }
