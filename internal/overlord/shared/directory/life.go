package directory

import (
	"context"
	"errors"
	"slices"

	"dominion/internal/text/nameset"
)

// Kind is a step in the life of a machine.
type Kind string

// The steps. Retired and Left only hide a machine. Succeeded and Removed take away what its name had.
const (
	Arrived   Kind = "arrived"   // It has enrolled, or returned.
	Renamed   Kind = "renamed"   // It has the name Change.NewName now.
	Retired   Kind = "retired"   // It is ephemeral, and has been offline for too long.
	Left      Kind = "left"      // It was revoked, or its sub-overlord no longer has it.
	Succeeded Kind = "succeeded" // It was retired, and has a successor or has not returned in time.
	Removed   Kind = "removed"   // An operator has removed its name here.
)

// Change is one step of some machines, at any level of the tree.
type Change struct {
	Kind    Kind
	Names   nameset.Set
	NewName string
	Actor   string // Actor is the operator behind the step, if there is one.
}

// Hooks says what a part does at each step. A hook may get a change twice.
type Hooks map[Kind]func(context.Context, Change) error

// Follow adds the hooks of a part. Call it only before the daemon serves.
func (k *Keeper) Follow(hooks Hooks) { k.hooks = append(k.hooks, hooks) }

// Announce runs the hooks of all parts.
func (k *Keeper) Announce(ctx context.Context, c Change) (err error) {
	for _, hooks := range k.hooks {
		if hook := hooks[c.Kind]; hook != nil && c.Names.Len() > 0 {
			err = errors.Join(err, hook(ctx, c))
		}
	}
	return err
}

// listChangesBelow returns what has happened below sub-overlords since an earlier directory.
func (d *Directory) listChangesBelow(last *Directory) (retired, left, arrived nameset.Set) {
	gone := last.accepted.selectNames(func(m Machine) bool {
		return m.Via != "" && !slices.ContainsFunc(last.Find(m.Name), d.accepted.has)
	})
	retired = nameset.Of(slices.DeleteFunc(slices.Clone(gone.List()), last.IsPermanent)...)
	arrived = d.accepted.selectNames(func(m Machine) bool { return m.Via != "" && !last.accepted.has(m) })
	return retired, gone.Without(retired), arrived
}
