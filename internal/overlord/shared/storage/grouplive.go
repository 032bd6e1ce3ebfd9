package storage

import (
	"slices"
	"sync/atomic"

	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/modules/facts"
	"dominion/internal/store"
	"dominion/target"
)

// LiveGroup is a group whose members follow from a target and a condition.
type LiveGroup struct {
	store.Group
	Expr      *target.Expr
	Condition *where.Expr // Condition is nil if there is none, or if it does not compile.
	Invalid   error       // Invalid says why the group cannot be used.

	// Kept has the members at the group's last use. Package targets brings them up to date.
	Kept   atomic.Pointer[LiveMembers]
	folded atomic.Pointer[foldedMembers]
}

// LiveMembers are the members of a live group at one time. The value never changes, and its lists are sorted.
type LiveMembers struct {
	Version        int      // Version is that of the store's ChangedMachines.
	CloneVersion   uint64   // CloneVersion is that of the sessions, if the condition reads packages.
	Judged, Own    []string // Judged has the machines of all levels, and Own those of this overlord.
	Fit, Undecided []string
}

type foldedMembers struct {
	names []string
	text  string
}

// NewLiveGroup compiles a group's condition. expr is its parsed target.
func NewLiveGroup(row store.Group, expr *target.Expr) *LiveGroup {
	g := &LiveGroup{Group: row, Expr: expr}
	g.Kept.Store(new(LiveMembers))
	if row.Where == "" {
		return g
	}

	var err error
	if g.Condition, err = where.New(facts.Schema()).Compile(row.Where); err != nil {
		g.Invalid = call.Errorf(call.Invalid, "%v", err)
	} else if named, all := g.Condition.Groups(); all || len(named) > 0 {
		g.Invalid = call.Errorf(call.Invalid, "a group's condition cannot refer to groups")
	}
	return g
}

// ByLabels reports whether the group's condition reads labels and no facts, so that only operators choose its members.
func (g *LiveGroup) ByLabels() bool {
	return g.Condition != nil && g.Condition.ReadsLabels() && !g.Condition.TrustsMachine()
}

// Fold is target.Fold, which it calls only if the members differ from the last ones.
func (g *LiveGroup) Fold(members []string) string {
	last := g.folded.Load()
	if last == nil || !slices.Equal(last.names, members) {
		last = &foldedMembers{members, target.Fold(members)}
		g.folded.Store(last)
	}
	return last.text
}
