package overlord

import (
	"context"
	"errors"
	"slices"

	"dominion/internal/pki"
	"dominion/internal/policy"
	"dominion/internal/store"
	"dominion/target"
)

// metaListed and a group name the members, folded, that are in the group for another reason than
// being nodes with this primary group. They stay when their primary group changes.
const metaListed = "listed/"

// listedMembers returns those members of a group.
func listedMembers(ctx context.Context, tx *store.Tx, group string) ([]string, error) {
	folded, err := tx.Meta(ctx, metaListed+group)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return nil, err
	}
	return expand(folded)
}

// changeListed takes names out of the listed members of a group, and then adds others.
func changeListed(ctx context.Context, tx *store.Tx, group string, out, in []string) error {
	names, err := listedMembers(ctx, tx, group)
	if err != nil {
		return err
	}
	names = append(without(names, out), in...)
	slices.Sort(names)
	return tx.SetMeta(ctx, metaListed+group, target.Fold(slices.Compact(names)))
}

// regroupDenied ends a transaction that would change a group for an operator who may not.
type regroupDenied struct{ group string }

func (e regroupDenied) Error() string { return "the operator may not change group " + e.group }

// Join implements provision.NodeTx.
func (t provTx) Join(group string, nodes ...string) error {
	var fresh []string
	err := t.regroup(group, func(members []string) []string {
		fresh = without(slices.Clone(nodes), members)
		return append(members, fresh...)
	})
	if err != nil {
		return err
	}
	return changeListed(t.ctx, t.tx, group, fresh, without(slices.Clone(nodes), fresh))
}

// Leave implements provision.NodeTx.
func (t provTx) Leave(group string, nodes ...string) error {
	stay, err := listedMembers(t.ctx, t.tx, group)
	if err != nil {
		return err
	}
	return t.regroup(group, func(members []string) []string { return without(members, without(slices.Clone(nodes), stay)) })
}

// LeaveAll implements provision.NodeTx.
func (t provTx) LeaveAll(nodes ...string) error {
	groups, err := t.tx.Groups(t.ctx)
	if err != nil {
		return err
	}
	for _, g := range groups {
		members, err := expand(g.Members)
		if err != nil {
			return err
		}
		if n := len(members); len(without(members, nodes)) == n {
			continue
		}
		if err := t.regroup(g.Name, func(members []string) []string { return without(members, nodes) }); err != nil {
			return err
		}
	}
	return nil
}

// without takes names out of others. Both may be many, and the store's one writer waits.
func without(names, gone []string) []string {
	is := make(map[string]struct{}, len(gone))
	for _, n := range gone {
		is[n] = struct{}{}
	}
	return slices.DeleteFunc(names, func(n string) bool { _, yes := is[n]; return yes })
}

// regroup is the only way in which a change of nodes changes a group, so it asks the policy.
func (t provTx) regroup(name string, change func([]string) []string) error {
	if c := callerFrom(t.ctx); c.Role == pki.Operator && !t.o.allows(c, policy.GroupsSet.Name) {
		return regroupDenied{name}
	}
	g, err := t.tx.Group(t.ctx, name)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	if g.Live != "" {
		return errLive(g)
	}
	members, err := expand(g.Members)
	if err != nil {
		return err
	}
	members = change(members)
	slices.Sort(members)
	*t.regrouped = true
	return t.tx.PutGroup(t.ctx, store.Group{Name: name, Members: target.Fold(slices.Compact(members))})
}
