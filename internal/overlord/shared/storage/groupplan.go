package storage

import (
	"context"
	"errors"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// GroupPlan is what a GroupChange would do. Its names are sorted.
type GroupPlan struct {
	Old           *store.Group // Old is nil if the group does not exist.
	Before, After []string     // Before is empty for a dynamic group.
	// Listed has the nodes that are members only by their primary group, and that the change would list too.
	Listed []string
}

// IsIdle reports whether the group is already as the change would leave it.
func (p GroupPlan) IsIdle() bool {
	return p.Old != nil && p.Old.Live == "" && slices.Equal(p.Before, p.After) && len(p.Listed) == 0
}

// FindGroup returns a stored group and its sorted fixed members, or nil. It does not rely on the cache.
func (k *Storage) FindGroup(ctx context.Context, name string) (*store.Group, []string, error) {
	g, err := k.DB.Group(ctx, name)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, err
	}

	members, err := target.Unfold(g.Members)
	return &g, nameset.Sort(members), err
}

// PlanGroup is SetGroup without the write.
func (k *Storage) PlanGroup(ctx context.Context, g GroupChange) (p GroupPlan, err error) {
	if p.Old, p.Before, err = k.FindGroup(ctx, g.Name); err != nil {
		return p, err
	}
	if p.Old != nil && p.Old.Live != "" && g.Mode != apipb.SetGroupRequest_REPLACE {
		return p, ErrLive(*p.Old)
	}

	p.After = g.applyTo(slices.Clone(p.Before))
	if !g.adds() || !slices.Equal(p.Before, p.After) {
		return p, nil
	}

	listed, _, err := metaListed.At(g.Name).Get(ctx, k.DB)
	unlisted := nameset.Subtract(nameset.Sort(slices.Clone(g.Named)), nameset.Sort(listed))
	if err != nil || len(unlisted) == 0 {
		return p, err
	}
	nodes, err := k.ListPrimaryNodes(ctx, g.Name)
	p.Listed = nameset.Subtract(unlisted, nameset.Subtract(unlisted, nodes))
	return p, err
}

// IsGroupSet reports whether a change would leave its group as it is. It asks the store only if the cache says so.
func (k *Storage) IsGroupSet(ctx context.Context, g GroupChange) bool {
	cached, exists := k.Group(g.Name)
	if !exists || len(cached) != len(g.applyTo(slices.Clone(cached))) {
		return false
	}
	p, err := k.PlanGroup(ctx, g)
	return err == nil && p.IsIdle() // The change itself reports an error.
}

// ListPrimaryNodes returns the sorted nodes that have a group as their primary one.
func (k *Storage) ListPrimaryNodes(ctx context.Context, group string) (names []string, _ error) {
	nodes, err := k.DB.Nodes(ctx)
	for _, n := range nodes {
		if n.Group == group {
			names = append(names, n.Name)
		}
	}
	return nameset.Sort(names), err
}
