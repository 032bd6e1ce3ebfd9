package delegation

import (
	"cmp"
	"slices"
	"strings"

	"dominion/target"
)

// Index finds the routes to machines. It is built once for a map, and is safe for concurrent use.
//
// The shortest route wins. A tie goes to the route whose hops sort first by name, from the top, so every
// process picks the same one.
type Index struct {
	places []place  // every place of the map, in the order of Map.All
	names  []string // every name once, sorted
	// order holds the places of names[i], best first, from first[i] to first[i+1].
	order  []int32
	first  []int32
	barred []bool // names[i] is not routed
	direct []string
}

// place is one position of a machine. Map.All yields paths of equal length in sorted order, so places can
// be compared by depth and index, without their names.
type place struct {
	name  string
	above int32 // place of the hop above; -1: none
	hop   int32 // place of the first hop, itself for a direct minion
	depth int32 // names on the path
}

// Index builds the index. It routes neither conflicting names (see Conflicts) nor barred ones. barred is
// for a map read from a file, which holds no keys, if the caller knows its conflicts. Such a machine still
// serves as a hop for its subtree.
func (m Map) Index(barred ...string) *Index {
	count := countPlaces(m.Self.Below)
	ix := &Index{
		direct: m.Direct(), places: make([]place, 0, count), names: make([]string, 0, count),
		first: make([]int32, 0, count+1),
	}
	ix.add(m.Self.Below, -1, -1, 1)
	ix.order = make([]int32, len(ix.places))
	for i := range ix.order {
		ix.order[i] = int32(i)
	}
	slices.SortFunc(ix.order, func(a, b int32) int {
		p, q := &ix.places[a], &ix.places[b]
		if c := strings.Compare(p.name, q.name); c != 0 {
			return c
		}
		return cmp.Or(cmp.Compare(p.depth, q.depth), cmp.Compare(a, b))
	})
	for i, at := range ix.order {
		if name := ix.places[at].name; i == 0 || ix.names[len(ix.names)-1] != name {
			ix.names = append(ix.names, name)
			ix.first = append(ix.first, int32(i))
		}
	}
	ix.first = append(ix.first, int32(len(ix.order)))
	ix.barred = make([]bool, len(ix.names))
	for _, c := range Conflicts(m) {
		ix.bar(c.Name)
	}
	for _, name := range barred {
		ix.bar(strings.ToLower(name))
	}
	return ix
}

func countPlaces(nodes []Node) int {
	count := len(nodes)
	for i := range nodes {
		count += countPlaces(nodes[i].Below)
	}
	return count
}

func (ix *Index) add(nodes []Node, above, hop, depth int32) {
	for i := range nodes {
		at := int32(len(ix.places))
		first := hop
		if above < 0 {
			first = at
		}
		ix.places = append(ix.places, place{name: nodes[i].Name, above: above, hop: first, depth: depth})
		ix.add(nodes[i].Below, at, first, depth+1)
	}
}

func (ix *Index) bar(name string) {
	if i, ok := slices.BinarySearch(ix.names, name); ok {
		ix.barred[i] = true
	}
}

// Names returns the sorted, unique names of all machines, including sub-overlords. The caller must not
// change them.
func (ix *Index) Names() []string { return ix.names }

// Has reports whether the machine is anywhere in the map.
func (ix *Index) Has(name string) bool {
	_, ok := slices.BinarySearch(ix.names, strings.ToLower(name))
	return ok
}

// Match resolves an expression against all machines of the map. A name that is not in the map cannot be
// reached by delegation, and goes to Result.Unknown. group is target.Env.Group; nil means no groups.
func (ix *Index) Match(e *target.Expr, group func(string) ([]string, bool)) (target.Result, error) {
	return e.Resolve(target.Env{Known: ix.names, Group: group})
}

// MatchDirect resolves an expression against the direct minions alone.
func (ix *Index) MatchDirect(e *target.Expr, group func(string) ([]string, bool)) (target.Result, error) {
	return e.Resolve(target.Env{Known: ix.direct, Group: group})
}

// Unrouted returns those of names that are in the map but not routed.
func (ix *Index) Unrouted(names []string) []string {
	if !slices.Contains(ix.barred, true) {
		return nil
	}
	var out []string
	for _, name := range names {
		if i, ok := slices.BinarySearch(ix.names, strings.ToLower(name)); ok && ix.barred[i] {
			out = append(out, name)
		}
	}
	return out
}

// Ways returns all paths to a machine, best first, even if it is not routed; none if it is not in the map.
func (ix *Index) Ways(name string) []Path {
	i, ok := slices.BinarySearch(ix.names, strings.ToLower(name))
	if !ok {
		return nil
	}
	var out []Path
	for _, at := range ix.order[ix.first[i]:ix.first[i+1]] {
		path, _ := ix.path(nil, at)
		out = append(out, path)
	}
	return out
}

// Route returns the shortest path to a machine, or false if it is not in the map or not routed.
func (ix *Index) Route(name string) (Path, bool) {
	i, ok := slices.BinarySearch(ix.names, strings.ToLower(name))
	if !ok || ix.barred[i] {
		return nil, false
	}
	path, _ := ix.path(nil, ix.order[ix.first[i]])
	return path, true
}

// path appends the path of a place to slab, and returns the path and the slab for the next call.
func (ix *Index) path(slab []string, at int32) (path Path, rest []string) {
	n := int(ix.places[at].depth)
	if cap(slab)-len(slab) < n {
		slab = make([]string, 0, max(n, min(2*cap(slab), 1<<16)))
	}
	from := len(slab)
	slab = slab[:from+n]
	for i := n - 1; i >= 0; i-- {
		slab[from+i] = ix.places[at].name
		at = ix.places[at].above
	}
	return Path(slab[from : from+n : from+n]), slab
}

// Routing is the result of Routes. Each requested name appears once, in exactly one field, in request
// order.
type Routing struct {
	Paths     []Path   // to the reachable machines
	Behind    []Behind // in the map, but no route has a usable first hop
	Conflicts []string // not routed, because machines with different keys share the name
	Unknown   []string // not in the map
}

// Behind is a machine that cannot be reached.
type Behind struct {
	Name string
	Hop  string // the first hop of the best route; Name itself for a direct minion
}

// Routes picks each machine's best route among those with a usable first hop. It calls usable once for
// each first hop that matters; nil means that all are usable. A direct minion is its own first hop, so if
// it has lost its session, it can be reached through another of its overlords. Names may be in any order
// and case, but sorted ones are faster.
func (ix *Index) Routes(names []string, usable func(hop string) bool) Routing {
	out := Routing{Paths: make([]Path, 0, len(names))}
	slab := make([]string, 0, 2*len(names))
	seen := make([]bool, len(ix.names))
	hops := make(map[int32]bool)
	ok := func(hop int32) bool {
		if usable == nil {
			return true
		}
		yes, asked := hops[hop]
		if !asked {
			yes = usable(ix.places[hop].name)
			hops[hop] = yes
		}
		return yes
	}
	at, strangers := 0, make(map[string]bool)
	for _, name := range names {
		name = strings.ToLower(name)
		var found bool
		if at, found = ix.seek(name, at); !found {
			if !strangers[name] {
				strangers[name] = true
				out.Unknown = append(out.Unknown, name)
			}
			continue
		}
		if seen[at] {
			continue
		}
		seen[at] = true
		if ix.barred[at] {
			out.Conflicts = append(out.Conflicts, name)
			continue
		}
		ways := ix.order[ix.first[at]:ix.first[at+1]]
		i := slices.IndexFunc(ways, func(w int32) bool { return ok(ix.places[w].hop) })
		if i < 0 {
			out.Behind = append(out.Behind, Behind{name, ix.places[ix.places[ways[0]].hop].name})
			continue
		}
		var path Path
		path, slab = ix.path(slab, ways[i])
		out.Paths = append(out.Paths, path)
	}
	return out
}

// seek finds a name, and looks just after position at first.
func (ix *Index) seek(name string, at int) (int, bool) { return target.Seek(ix.names, name, at) }
