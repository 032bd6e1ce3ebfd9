package delegation

import (
	"strings"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/target"
)

// maxWays limits the routes to one machine; the best ones are used.
const maxWays = 8

// Reach returns the part of the map that an order for these machines needs on its way. It holds each
// machine's eight best routes, except those longer than call.MaxHops. It leaves out unknown and unrouted
// names. self is the name of the top overlord.
func (ix *Index) Reach(self string, names []string) *fleetpb.Branch {
	rc := reach{ix: ix, of: make(map[int32]*branchOf), root: &branchOf{name: self}}
	at := 0
	for _, name := range names {
		var found bool
		if at, found = ix.seek(strings.ToLower(name), at); !found || ix.barred[at] {
			continue
		}
		ways := ix.order[ix.first[at]:ix.first[at+1]]
		for _, w := range ways[:min(len(ways), maxWays)] {
			if p := &ix.places[w]; p.depth <= call.MaxHops+1 {
				b := rc.branch(p.above)
				b.machines = append(b.machines, ix.names[at])
			}
		}
	}
	return rc.root.message()
}

// reach builds the branches for the hops on the routes.
type reach struct {
	ix   *Index
	of   map[int32]*branchOf // by place
	root *branchOf
}

type branchOf struct {
	name     string
	machines []string
	below    []*branchOf
}

func (r *reach) branch(at int32) *branchOf {
	if at < 0 {
		return r.root
	}
	b := r.of[at]
	if b == nil {
		p := &r.ix.places[at]
		b = &branchOf{name: p.name}
		r.of[at] = b
		above := r.branch(p.above)
		above.below = append(above.below, b)
	}
	return b
}

func (b *branchOf) message() *fleetpb.Branch {
	out := &fleetpb.Branch{Name: b.name, Machines: target.Fold(b.machines)}
	for _, sub := range b.below {
		out.Below = append(out.Below, sub.message())
	}
	return out
}
