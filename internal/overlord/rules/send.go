package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/delivery"
	"dominion/internal/overlord/groupsource"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

// members returns a document's machines, sorted: its group's local members and those the parent names.
func (k *Keeper) members(ctx context.Context, d rules.Opened) ([]string, error) {
	if d.Group == rules.Everybody {
		return k.Fleet.Names(), nil
	}
	members, err := k.targets.Members(ctx, d.Group)
	members = slices.Concat(members, selectNamedByParent(d, k.Fleet.Names()))
	return slices.Sorted(slices.Values(members)), err
}

// selectNamedByParent returns the known machines that are in the parent's group of an inherited document.
func selectNamedByParent(d rules.Opened, known []string) []string {
	e, err := target.Parse(d.Signed.Members)
	if err != nil {
		return nil
	}
	above, _ := e.Resolve(target.Env{Known: known}) // empty if the expression names a group
	return above.Names
}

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
	if len(k.own) == 0 && k.inherited == nil && !view.Restore.Held() && view.Restore.Ended.IsZero() {
		return nil
	}
	return [3]any{k.changes.Load(), view.Version, k.Storage.DB.ChangedMachines.Version()} // Groups may read facts.
}

// prepareMessages finds the members of the groups. Machines with the same documents share a message.
func (k *Keeper) prepareMessages(ctx context.Context) (_ delivery.Compose, err error) {
	if k.Storage.Held() {
		return k.prepareStops(), nil
	}

	docs := k.inForce()
	members := make([][]string, len(docs))
	for i, d := range docs {
		if members[i], err = k.members(ctx, d); err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			return nil, err
		}
	}

	messages := make(map[string]*delivery.Message)
	return func(s *session.Session) *delivery.Message {
		if k.Storage.Held() { // The hold has begun since.
			return nil
		}

		sub, chosen := s.Peer().Role == pki.Overlord, make([]bool, len(docs))
		for i := range docs {
			_, chosen[i] = slices.BinarySearch(members[i], s.Peer().Name)
		}
		key := fmt.Sprint(sub, chosen)
		if messages[key] == nil {
			messages[key] = delivery.NewMessage(k.listDocuments(docs, chosen, sub))
		}
		return k.withReceipt(*messages[key], s.Peer().Name)
	}, nil
}

// listDocuments returns the chosen documents. A sub-overlord gets all of them, with their members.
func (k *Keeper) listDocuments(docs []rules.Opened, chosen []bool, sub bool) []rules.Signed {
	list := []rules.Signed{}
	for i, d := range docs {
		fixed, _ := k.Storage.Group(d.Group)
		switch live := k.Storage.LiveGroup(d.Group); {
		case !sub:
			d.Signed.Members = ""
		case d.Signed.Members != "":
		case live != nil && live.Where == "":
			d.Signed.Members = live.Expr.String()
		case live != nil:
			labelled, _ := k.Storage.TrustedMembers(d.Group, k.Storage.Labels.Machines())
			d.Signed.Members = target.Fold(labelled)
		default:
			d.Signed.Members = target.Fold(fixed)
		}
		if sub || chosen[i] {
			list = append(list, d.Signed)
		}
	}
	return list
}

// Resend has the rules of every machine worked out again, and sent where they have changed.
func (k *Keeper) Resend() { k.changes.Add(1) }
