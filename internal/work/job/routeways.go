package job

import (
	"cmp"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/target"
)

// Limits on a Branch that comes from another overlord or from the store.
const (
	MaxBranches  = 100_000              // sub-overlords in all
	maxHops      = 30_000               // directly below one overlord
	maxReached   = 4 * call.MaxMachines // names in all; a machine may appear in several branches
	maxWays      = 8                    // routes to one machine; further ones are ignored
	direct       = -1                   // in place of a hop: the machine connects to this overlord
	nowhere      = -2                   // in place of a hop: no route is known
	detailNoWay  = "the map has no route to it"
	detailNoName = "no machine of that name is enrolled"
	detailClash  = "machines with different keys share this name; see: dominion map show"
	detailNoMap  = "it is not in the map"
)

// ways holds the routes to the machines of a plan.
type ways struct {
	hops []hop
	best []int16         // per machine: an index into hops, direct or nowhere
	more map[int32][]way // for machines with several routes, the best first
	none []int32         // machines without a route
}

// hop is a direct sub-overlord that leads to machines of the order.
type hop struct {
	name   string
	branch *fleetpb.Branch
	depth  int     // overlords on its longest route, itself included
	best   []int32 // positions of the machines whose best route it is
}

// way is one route to a machine.
type way struct {
	hop   int16
	depth int // overlords on it
}

// reader builds the ways to an order's names from a Branch.
type reader struct {
	names    []string
	ways     *ways
	depth    []uint8  // of the best route to each name
	path     []string // overlords that the order came through, then those down to the current branch
	reached  int
	branches int
}

// readReach sets the scope's machines and ways. Errors are *call.Error.
func (s *Scope) readReach(w Whom) error {
	names, b := s.Tree.All(), w.Reach
	rd := &reader{names: names, path: append(slices.Clone(w.Via), b.GetName()), ways: &ways{best: make([]int16, len(names))}, depth: make([]uint8, len(names))}
	for i := range rd.ways.best {
		rd.ways.best[i] = nowhere
	}
	if err := rd.add(direct, 0, b.GetMachines()); err != nil {
		return err
	}
	below := slices.SortedFunc(slices.Values(b.GetBelow()), func(a, b *fleetpb.Branch) int { return cmp.Compare(a.GetName(), b.GetName()) })
	if len(below) > maxHops {
		return call.Errorf(call.Invalid, "more than %d sub-overlords are directly below one overlord", maxHops)
	}
	for i, h := range below {
		if i > 0 && below[i-1].GetName() == h.GetName() {
			return call.Errorf(call.Invalid, "sub-overlord %.80q appears twice", h.GetName())
		}
		depth, err := rd.walk(int16(i), h, 1)
		if err != nil {
			return err
		}
		rd.ways.hops = append(rd.ways.hops, hop{name: h.GetName(), branch: h, depth: depth})
	}
	s.ways = rd.ways
	if w.Part {
		s.onlyReached()
	}
	for i, h := range s.ways.best {
		switch {
		case h >= 0:
			s.ways.hops[h].best = append(s.ways.hops[h].best, int32(i))
		case h == nowhere:
			s.ways.none = append(s.ways.none, int32(i))
		}
	}
	if len(s.machines) == 0 {
		return call.Errorf(call.Invalid, "the routes contain no machines")
	}
	s.own = nil
	for i, name := range s.machines {
		if s.ways.best[i] == direct || slices.ContainsFunc(s.ways.more[int32(i)], func(w way) bool { return w.hop == direct }) {
			s.own = append(s.own, name)
		}
	}
	return nil
}

// walk adds the machines of a branch whose overlord is at depth, and returns the greatest depth in it.
func (rd *reader) walk(hop int16, b *fleetpb.Branch, depth int) (deepest int, err error) {
	if name, err := call.ParseName(b.GetName()); err != nil || name != b.GetName() {
		return 0, call.Errorf(call.Invalid, "%.80q is not a valid overlord name", b.GetName())
	}
	// No more branches than this can lie on the usable routes to the order's machines.
	most := min(MaxBranches, call.MaxHops*maxWays*len(rd.names))
	if rd.branches++; rd.branches > most || depth > call.MaxHops {
		return 0, call.Errorf(call.Invalid, "the routes contain more than %d sub-overlords, or more than %d on a "+
			"single route", most, call.MaxHops)
	}
	if slices.Contains(rd.path, b.GetName()) {
		return 0, call.Errorf(call.Invalid, "a route through overlord/%s contains a loop", b.GetName())
	}
	if err := rd.add(hop, depth, b.GetMachines()); err != nil {
		return 0, err
	}
	rd.path = append(rd.path, b.GetName())
	defer func() { rd.path = rd.path[:len(rd.path)-1] }()
	deepest = depth
	for _, sub := range b.GetBelow() {
		d, err := rd.walk(hop, sub, depth+1)
		if err != nil {
			return 0, err
		}
		deepest = max(deepest, d)
	}
	return deepest, nil
}

// add adds a route to each machine of a folded list.
func (rd *reader) add(hop int16, depth int, folded string) error {
	if folded == "" {
		return nil
	}
	list, err := target.Expand(folded)
	if err != nil {
		return call.Errorf(call.Invalid, "cannot parse the machines of a route: %v", err)
	}
	if rd.reached += len(list); rd.reached > maxReached {
		return call.Errorf(call.Invalid, "the routes contain more than %d machines", maxReached)
	}
	w := rd.ways
	for _, at := range locate(rd.names, list) {
		if at < 0 {
			return call.Errorf(call.BadOrder, "the routes contain machines that are not in the order")
		}
		if w.best[at] == nowhere {
			w.best[at], rd.depth[at] = hop, uint8(depth)
			continue
		}
		w.another(at, way{w.best[at], int(rd.depth[at])}, way{hop, depth})
		if all := w.more[at]; len(all) > 0 {
			w.best[at], rd.depth[at] = all[0].hop, uint8(all[0].depth)
		}
	}
	return nil
}

// another adds a further route to a machine. One per hop is enough, as the hop picks the rest.
func (w *ways) another(at int32, one, two way) {
	all := w.more[at]
	if all == nil {
		all = []way{one}
	}
	if i := slices.IndexFunc(all, func(x way) bool { return x.hop == two.hop }); i >= 0 {
		all[i].depth = min(all[i].depth, two.depth)
	} else {
		all = append(all, two)
	}
	slices.SortFunc(all, func(a, b way) int { return cmp.Or(cmp.Compare(a.depth, b.depth), cmp.Compare(a.hop, b.hop)) })
	if w.more == nil {
		w.more = make(map[int32][]way)
	}
	w.more[at] = all[:min(len(all), maxWays)]
}

// onlyReached drops the machines that have no route.
func (s *Scope) onlyReached() {
	reached := 0
	for _, h := range s.ways.best {
		if h != nowhere {
			reached++
		}
	}
	if reached == len(s.machines) {
		return
	}
	all, best, more := s.machines, s.ways.best, s.ways.more
	s.machines, s.leaf, s.ways.best = make([]string, 0, reached), make([]int32, 0, reached), make([]int16, 0, reached)
	s.ways.more = make(map[int32][]way, len(more))
	for i, h := range best {
		if h == nowhere {
			continue
		}
		if ws := more[int32(i)]; ws != nil {
			s.ways.more[int32(len(s.machines))] = ws
		}
		s.machines, s.leaf, s.ways.best = append(s.machines, all[i]), append(s.leaf, int32(i)), append(s.ways.best, h)
	}
}

// locate returns the position in all of each name in some, or -1. Both lists are sorted.
func locate(all, some []string) []int32 {
	out := make([]int32, len(some))
	at := 0
	for k, name := range some {
		i, found := target.Seek(all, name, at)
		if at, out[k] = i, -1; found {
			out[k] = int32(i)
		}
	}
	return out
}

// filterBranch returns the part of one of the scope's branches that leads to some sorted machines, or nil.
func (s *Scope) filterBranch(b *fleetpb.Branch, machines []string) *fleetpb.Branch {
	out := &fleetpb.Branch{Name: b.GetName(), Machines: b.GetMachines()}
	all := s.expandOnce(b.GetMachines())
	if kept := intersect(all, machines); len(kept) < len(all) {
		out.Machines = target.Fold(kept)
	}
	for _, sub := range b.GetBelow() {
		if part := s.filterBranch(sub, machines); part != nil {
			out.Below = append(out.Below, part)
		}
	}

	if out.Machines == "" && len(out.Below) == 0 {
		return nil
	}
	return out
}

// expandOnce returns the sorted machines of a branch. It keeps them, because each stage of a rollout needs them.
func (s *Scope) expandOnce(folded string) []string {
	if kept, ok := s.expanded.Load(folded); ok {
		return kept.([]string)
	}
	names, _ := target.Unfold(folded) // readReach has expanded the same list.
	s.expanded.Store(folded, names)
	return names
}

// intersect returns the names that are in two sorted lists. Its cost grows with the shorter one.
func intersect(long, short []string) (both []string) {
	if len(long) < len(short) {
		long, short = short, long
	}
	for k, at := range locate(long, short) {
		if at >= 0 {
			both = append(both, short[k])
		}
	}
	return both
}
