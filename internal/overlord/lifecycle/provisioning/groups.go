package provisioning

import (
	"errors"
	"slices"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// regroupDenied aborts a transaction that would change a group without the operator's right to do so.
type regroupDenied struct{ group string }

func (e regroupDenied) Error() string { return "the operator may not change group " + e.group }

// Join implements provision.NodeTx.
func (t provTx) Join(group string, nodes ...string) error {
	var fresh []string
	err := t.regroup(group, func(members []string) []string {
		fresh = storage.Without(slices.Clone(nodes), members)
		return append(members, fresh...)
	})
	if err != nil {
		return err
	}
	return storage.ChangeListed(t.ctx, t.tx, group, fresh, storage.Without(slices.Clone(nodes), fresh))
}

// Leave implements provision.NodeTx.
func (t provTx) Leave(group string, nodes ...string) error {
	stay, err := storage.ListedMembers(t.ctx, t.tx, group)
	if err != nil {
		return err
	}
	return t.regroup(group, func(members []string) []string {
		return storage.Without(members, storage.Without(slices.Clone(nodes), stay))
	})
}

// LeaveAll implements provision.NodeTx.
func (t provTx) LeaveAll(nodes ...string) error {
	groups, err := t.tx.Groups(t.ctx)
	if err != nil {
		return err
	}
	for _, g := range groups {
		members, err := target.Unfold(g.Members)
		if err != nil {
			return err
		}
		if n := len(members); len(storage.Without(members, nodes)) == n {
			continue
		}
		if err := t.regroup(g.Name, func(members []string) []string { return storage.Without(members, nodes) }); err != nil {
			return err
		}
	}
	return nil
}

// regroup checks the policy and changes a group. Every group change in provisioning goes through it.
func (t provTx) regroup(name string, change func([]string) []string) error {
	if c := caller.From(t.ctx); c.Role == pki.Operator && !t.ns.access.Allows(c, policy.GroupsSet.Name) {
		return regroupDenied{name}
	}
	g, err := t.tx.Group(t.ctx, name)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	if g.Live != "" {
		return storage.ErrLive(g)
	}
	members, err := target.Unfold(g.Members)
	if err != nil {
		return err
	}
	members = change(members)
	slices.Sort(members)
	*t.regrouped = true
	return t.tx.PutGroup(t.ctx, store.Group{Name: name, Members: target.Fold(slices.Compact(members))})
}
