package job

import (
	"slices"
	"sync"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/target"
)

// Whom lists the machines of an order and the routes to them.
type Whom struct {
	Names []string // the order's machines, in any order
	// Reach is the part of the map that leads to the machines; nil: all are reached directly.
	Reach *fleetpb.Branch
	// Part is set if a parent sent the order. This overlord then accounts only for the machines of Reach,
	// and needs the rest of Names for the proofs.
	Part bool
	Via  []string // overlords that the order came through, the top first
	Like *Scope   // Like has the same Names, and shares its tree. It may be nil.
}

// Scope holds the data derived from Whom, so orders to the same machines can share it. It only gains caches.
type Scope struct {
	Tree *call.Names

	machines   []string              // These are the machines to account for, sorted.
	leaf       []int32               // leaf[i] is the index of machines[i] in Tree; leaf is nil if that is i.
	ways       *ways                 // It is nil if all machines are reached directly.
	own        []string              // These are the machines with a direct route, sorted.
	roster     func() *target.Roster // It indexes machines.
	folded     func() string         // It folds all names of Tree.
	foldedPart func() string         // It folds machines.
	expanded   sync.Map              // expanded has the results of expandOnce, by folded list.
}

// NewScope builds a scope. Errors are *call.Error: BadOrder for invalid names and for routes to machines
// outside the order, Invalid for other faults in Reach.
func NewScope(w Whom) (*Scope, error) {
	like := w.Like
	if like == nil {
		tree, err := call.NewNames(w.Names)
		if err != nil {
			return nil, call.Errorf(call.BadOrder, "%v", err)
		}
		like = &Scope{Tree: tree, folded: sync.OnceValue(func() string { return target.Fold(tree.All()) })}
	}

	s := &Scope{Tree: like.Tree, machines: like.Tree.All(), own: like.Tree.All(), folded: like.folded}
	if w.Reach != nil {
		if err := s.readReach(w); err != nil {
			return nil, err
		}
	}
	s.roster = sync.OnceValue(func() *target.Roster { return target.NewRoster(s.machines) })
	s.foldedPart = s.folded
	if s.leaf != nil { // only part of the order
		s.foldedPart = sync.OnceValue(func() string { return target.Fold(s.machines) })
	}
	return s, nil
}

// Machines returns the job's machines, without Unknown. The slice is sorted and read-only.
func (s *Scope) Machines() []string { return s.machines }

// Own returns the machines that have a direct route from this overlord. The slice is sorted and read-only.
func (s *Scope) Own() []string { return s.own }

// Folded returns the names of the whole order, folded.
func (s *Scope) Folded() string { return s.folded() }

// Find expands a folded list. It returns the positions of its names in Machines, ascending, and the names
// that are not there, sorted. Its limits and errors are those of target.Expand.
func (s *Scope) Find(folded string) (at []int32, others []string, err error) {
	return s.roster().Find(folded)
}

// FoldedMachines returns Machines, folded.
func (s *Scope) FoldedMachines() string { return s.foldedPart() }

func (s *Scope) index(name string) (int, bool) { return slices.BinarySearch(s.machines, name) }

// ownOf returns those of the sorted names that are in Own.
func (s *Scope) ownOf(names []string) []string {
	if s.ways == nil {
		return names
	}
	return intersect(s.own, names)
}
