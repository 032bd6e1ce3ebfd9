package storage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/shellword"
	"dominion/internal/text/truncate"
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

// Author has the labels and groups that one overlord has set. *Storage is this overlord.
type Author interface {
	Group(name string) (members []string, ok bool)
	LiveGroup(name string) *LiveGroup
	LabelsOf(machine string) label.Set
}

// LabelsOf implements Author.
func (k *Storage) LabelsOf(machine string) label.Set { return k.Labels.Of(machine) }

// SetLiveGroup stores a dynamic group in place of any group of its name, audits that, and reloads the cache.
func (k *Storage) SetLiveGroup(ctx context.Context, c caller.Caller, g store.Group) error {
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		node := ""
		if err := tx.DropPrimary(ctx, g.Name, func(name string) bool { node = name; return true }); err != nil {
			return err
		}
		if node != "" {
			return ErrPrimaryGroup(g.Name, node)
		}
		detail := truncate.Bytes(strings.TrimSpace("live: "+g.Live+" "+g.Where), 4000)
		_, err := tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "groups.set", Subject: g.Name, Detail: detail})
		return errors.Join(err, tx.PutGroup(ctx, g))
	})
	if err != nil {
		return err
	}
	return k.LoadGroups(context.WithoutCancel(ctx))
}

// ErrPrimaryGroup returns the error for an attempt to make a node's primary group dynamic.
func ErrPrimaryGroup(group, node string) error {
	return call.Errorf(call.Conflict, "%s is the primary group of node %s, so it cannot be dynamic", group, node)
}

// TrustedMembers returns the machines of among that are in an author's live group by that author's labels. It returns
// false for a group that depends on facts: a machine must not use its facts to choose who commands it.
func TrustedMembers(a Author, name string, among []string) (members []string, ok bool) {
	g := a.LiveGroup(name)
	if g == nil || g.Where != "" && !g.ByLabels() {
		return nil, false
	}
	res, err := g.Expr.Resolve(target.Env{Known: among})
	if err != nil || g.Where == "" {
		return res.Names, err == nil
	}
	return g.Condition.SelectByLabels(res.Names, a.LabelsOf), true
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
