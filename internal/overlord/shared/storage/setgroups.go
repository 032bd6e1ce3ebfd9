package storage

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// GroupChange is a change of one fixed group.
type GroupChange struct {
	Name  string
	Named []string // Named has the machines that Mode applies to.
	Mode  apipb.SetGroupRequest_Mode
}

// SetGroup changes the members of a group and returns the new list.
func (k *Storage) SetGroup(
	ctx context.Context, c caller.Caller, name string, named []string, mode apipb.SetGroupRequest_Mode,
) ([]string, error) {
	members, err := k.SetGroups(ctx, c, []GroupChange{{name, named, mode}})
	return members[name], err
}

// SetGroups changes distinct groups in one transaction, with a record for each. It returns their new members.
func (k *Storage) SetGroups(ctx context.Context, c caller.Caller, changes []GroupChange) (map[string][]string, error) {
	var members map[string][]string
	err := k.DB.Update(ctx, func(tx *store.Tx) (err error) {
		if members, err = computeMembers(ctx, tx, changes); err != nil {
			return err
		}
		listed, err := metaListed.GetMany(ctx, tx, listChanged(changes, GroupChange.adds))
		if err != nil {
			return err
		}

		// A node that leaves its primary group has none afterwards.
		all := listChanged(changes, func(GroupChange) bool { return true })
		err = tx.DropPrimaries(ctx, all, func(group, node string) bool { return nameset.Contains(members[group], node) })
		if err != nil {
			return err
		}

		// The writes come last: with PostgreSQL, each read after a write costs another round trip.
		for _, g := range changes {
			if err := writeGroup(ctx, tx, c, g, members[g.Name], listed[g.Name]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return members, k.LoadGroups(context.WithoutCancel(ctx)) // The change is committed, even if the caller has left.
}

func (g GroupChange) adds() bool { return g.Mode != apipb.SetGroupRequest_REMOVE }

func listChanged(changes []GroupChange, isWanted func(GroupChange) bool) (names []string) {
	for _, g := range changes {
		if isWanted(g) {
			names = append(names, g.Name)
		}
	}
	return names
}

// computeMembers returns the sorted members of each group after its change. It reads no group that is replaced.
func computeMembers(ctx context.Context, tx *store.Tx, changes []GroupChange) (map[string][]string, error) {
	isEdit := func(g GroupChange) bool { return g.Mode != apipb.SetGroupRequest_REPLACE }
	edited, err := tx.GroupsNamed(ctx, listChanged(changes, isEdit))
	if err != nil {
		return nil, err
	}

	members := make(map[string][]string, len(changes))
	for _, g := range edited {
		if g.Live != "" {
			return nil, ErrLive(g)
		}
		if members[g.Name], err = target.Unfold(g.Members); err != nil {
			return nil, err
		}
	}

	for _, g := range changes {
		members[g.Name] = g.applyTo(members[g.Name])
	}
	return members, nil
}

// applyTo returns the members after the change. It may reuse old.
func (g GroupChange) applyTo(old []string) []string {
	switch g.Mode {
	case apipb.SetGroupRequest_ADD:
		return nameset.Sort(slices.Concat(old, g.Named))
	case apipb.SetGroupRequest_REMOVE:
		return Without(old, g.Named)
	}
	return nameset.Sort(slices.Clone(g.Named))
}

// writeGroup stores a group and its record. listed has its listed members before the change.
func writeGroup(ctx context.Context, tx *store.Tx, c caller.Caller, g GroupChange, members, listed []string) error {
	if g.adds() {
		if err := metaListed.At(g.Name).Set(ctx, tx, nameset.Sort(append(listed, g.Named...))); err != nil {
			return err
		}
	}

	folded := target.Fold(members)
	if err := tx.PutGroup(ctx, store.Group{Name: g.Name, Members: folded}); err != nil {
		return err
	}
	_, err := tx.Audit(&auditpb.Record{
		Actor: c.Actor(), Action: "groups.set", Subject: g.Name, Detail: truncate.Bytes(folded, 4000),
	})
	return err
}
