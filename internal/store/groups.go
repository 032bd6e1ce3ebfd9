package store

import (
	"context"

	"dominion/internal/store/scan"
)

// Group is a named set of machines.
type Group struct {
	Name    string
	Members string // folded names
	Live    string // in place of Members: an expression that is resolved at each use
	Where   string // with Live: a condition over facts
}

func scanGroup(s scan.Row) (Group, error) {
	var g Group
	err := s.Scan(&g.Name, &g.Members, &g.Live, &g.Where)
	return g, err
}

// PutGroup creates or replaces a group.
func (tx *Tx) PutGroup(ctx context.Context, g Group) error {
	tx.groups = append(tx.groups, g.Name)
	return tx.exec(ctx, "INSERT INTO machine_groups (name, members, live, live_where) VALUES ($1, $2, $3, $4) ON CONFLICT (name) "+
		"DO UPDATE SET members = excluded.members, live = excluded.live, live_where = excluded.live_where", g.Name, g.Members, g.Live, g.Where)
}

// DeleteGroup removes a group; the error wraps ErrNotFound when it is not there.
func (tx *Tx) DeleteGroup(ctx context.Context, name string) error {
	tx.groups = append(tx.groups, name)
	return tx.changed(ctx, "group "+name, "DELETE FROM machine_groups WHERE name = $1", name)
}

// Group returns one group.
func (r *Reader) Group(ctx context.Context, name string) (Group, error) {
	return scan.One(ctx, r.q, scanGroup, "group "+name, "SELECT name, members, live, live_where FROM machine_groups WHERE name = $1", name)
}

// GroupsNamed returns those of some distinct groups that exist.
func (r *Reader) GroupsNamed(ctx context.Context, names []string) ([]Group, error) {
	return scan.Among(ctx, r.q, scanGroup, "SELECT name, members, live, live_where FROM machine_groups WHERE name", names)
}

// Groups returns every group, sorted by name.
func (r *Reader) Groups(ctx context.Context) ([]Group, error) {
	return scan.All(ctx, r.q, scanGroup, "SELECT name, members, live, live_where FROM machine_groups ORDER BY name")
}
