package storage

import (
	"context"
	"errors"
	"slices"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/shellword"
	"dominion/target"
)

// DeleteGroup deletes a group, audits that, and reloads the cache.
func (k *Storage) DeleteGroup(ctx context.Context, c caller.Caller, name string) error {
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		err := tx.DeleteGroup(ctx, name)
		if errors.Is(err, store.ErrNotFound) {
			return ErrNoGroup(name)
		}
		if err != nil {
			return err
		}
		if err := tx.DropPrimary(ctx, name, func(string) bool { return false }); err != nil {
			return err
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "groups.delete", Subject: name})
		return err
	})
	if err != nil {
		return err
	}
	return k.LoadGroups(context.WithoutCancel(ctx)) // as in SetGroups
}

// ErrNoGroup returns the error for a group that does not exist.
func ErrNoGroup(name string) error {
	return call.Errorf(call.NotFound, "group %q not found; list groups with: dominion group list", name)
}

// ErrLive returns the error for an attempt to edit the members of a live group.
func ErrLive(g store.Group) error {
	flags := "--dynamic"
	if g.Where != "" {
		flags += " --where " + shellword.Quote(g.Where)
	}
	const text = "group %s is dynamic (%s); to change its members, edit the target in this command: " +
		"dominion group set %[1]s %[3]s %s"
	return call.Errorf(call.Invalid, text, g.Name, g.Live, shellword.Quote(g.Live), flags)
}

// TrustedMembers returns the machines of among that are in a live group. It returns false for a group that depends on
// facts: a machine must not use its facts to choose who commands it.
func (k *Storage) TrustedMembers(name string, among []string) (members []string, ok bool) {
	g := k.LiveGroup(name)
	if g == nil || g.Where != "" && !g.ByLabels() {
		return nil, false
	}
	res, err := g.Expr.Resolve(target.Env{Known: among})
	if err != nil || g.Where == "" {
		return res.Names, err == nil
	}
	return g.Condition.SelectByLabels(res.Names, k.Labels.Of), true
}

// metaListed holds the listed members of each group: those that belong to it for another reason than being nodes with
// this primary group. They stay when their primary group changes.
var metaListed = meta.NewFamily[[]string]("listed/", foldedNames, meta.Fail)

func foldedNames() meta.Encoding[[]string] {
	return meta.Encoding[[]string]{
		Encode: func(names []string) (string, error) { return target.Fold(names), nil },
		Decode: target.Unfold,
	}
}

// ListedMembers returns the listed members of a group; see metaListed.
func ListedMembers(ctx context.Context, tx *store.Tx, group string) ([]string, error) {
	names, _, err := metaListed.At(group).Get(ctx, tx)
	return names, err
}

// ChangeListed removes out from the listed members of a group and then adds in.
func ChangeListed(ctx context.Context, tx *store.Tx, group string, out, in []string) error {
	names, err := ListedMembers(ctx, tx, group)
	if err != nil {
		return err
	}
	names = append(Without(names, out), in...)
	slices.Sort(names)
	return metaListed.At(group).Set(ctx, tx, slices.Compact(names))
}

// Without removes gone from names in place, in linear time: the store's only writer waits for it.
func Without(names, gone []string) []string {
	is := make(map[string]struct{}, len(gone))
	for _, n := range gone {
		is[n] = struct{}{}
	}
	return slices.DeleteFunc(names, func(n string) bool { _, yes := is[n]; return yes })
}
