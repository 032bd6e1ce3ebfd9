package delegation

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"dominion/call"
)

// Limits of a map.
const (
	MaxFile  = 64 << 20 // bytes of a map's file
	MaxDepth = 64       // machines on a path
	MaxNodes = 1 << 20  // places of machines
)

// ErrMap is wrapped by every error about a map's content. call.CodeOf returns call.Invalid for them.
var ErrMap = errors.New("not a valid delegation map")

// fault is an error about a map, with a code that crosses hops.
type fault struct{ text string }

func faultf(format string, args ...any) error { return &fault{fmt.Sprintf(format, args...)} }

func (f *fault) Error() string { return f.text }

func (f *fault) Unwrap() []error {
	return []error{ErrMap, &call.Error{Code: call.Invalid, Detail: f.text}}
}

// Path names a place in a map: the hops from the top, then the machine. A direct minion has a path of one
// name. The empty path is the top itself.
type Path []string

// String returns "dc1/rack1/web1", and "." for the top.
func (p Path) String() string {
	if len(p) == 0 {
		return "."
	}
	return strings.Join(p, "/")
}

// Compare orders paths like routes: fewer hops first, then by the names from the top.
func (p Path) Compare(q Path) int {
	return cmp.Or(cmp.Compare(len(p), len(q)), slices.Compare(p, q))
}

// Life is a machine's liveness according to a probe.
type Life uint8

// The values of Life. In a map read from a file, all machines are Unasked.
const (
	Unasked Life = iota // not probed
	Alive               // it answered, or has a session with its overlord
	Silent              // it did not answer, or has no session
)

// String returns "unasked", "alive" or "silent".
func (l Life) String() string {
	switch l {
	case Alive:
		return "alive"
	case Silent:
		return "silent"
	}
	return "unasked"
}

// Node is a machine at one place of a map. Only a probe sets the fields other than Name and Below.
type Node struct {
	Name        string
	Fingerprint string // of its public key, as package pki writes it; empty: not known
	Problem     string // why it is silent, or why nothing is known below it; empty: none
	Below       []Node // sorted by name
	Life        Life
	Overlord    bool // it is a sub-overlord, even if nothing is below it
}

// find returns the child with that name, which must be in lower case.
func (n *Node) find(name string) (*Node, bool) {
	i, ok := slices.BinarySearchFunc(n.Below, name, func(n Node, name string) int { return strings.Compare(n.Name, name) })
	if !ok {
		return nil, false
	}
	return &n.Below[i], true
}

// CutReason says why a place was left out of a map.
type CutReason uint8

// The reasons.
const (
	Cycle   CutReason = iota // the machine is its own ancestor
	NotName                  // its key in the file is not a machine name
)

// Cut is a place that was left out, with its subtree.
type Cut struct {
	Path        Path
	Reason      CutReason
	Above       int    // for Cycle: Path[:Above] is the same machine; 0: the top itself
	Fingerprint string // for Cycle: the key reported for this place, if any
}

// String says what was cut and why.
func (c Cut) String() string {
	if c.Reason == NotName {
		return fmt.Sprintf("left out %q: %q is not a valid machine name", c.Path.String(), c.Path[len(c.Path)-1])
	}
	if c.Above == 0 {
		return fmt.Sprintf("cut a loop at %s: it is the top overlord itself", c.Path)
	}
	return fmt.Sprintf("cut a loop at %s: it is the same machine as %s above it", c.Path, c.Path[:c.Above])
}

// Map is the tree below an overlord. The zero Map is empty.
type Map struct {
	// Self is the overlord at the top, and Self.Below are its direct minions, including sub-overlords. Its
	// name is empty in a map read from a file.
	Self Node
	// Cuts are the places that were left out when this map was made.
	Cuts []Cut
}

// New builds a map from a copy of a tree. It lower-cases and sorts the names, merges siblings with the
// same name (the first one's facts win), and leaves out what Cut describes. The name of self may be empty.
// The error wraps ErrMap: that name is invalid, or a limit is exceeded.
func New(self Node) (Map, error) {
	mk := maker{path: make(Path, 0, MaxDepth+1), line: []ancestor{{self.Name, self.Fingerprint}}}
	if self.Name != "" {
		name, err := call.ParseName(self.Name)
		if err != nil {
			return Map{}, faultf("the overlord's own name is invalid: %v", err)
		}
		self.Name = name
		mk.line[0].name = name
	}
	below, err := mk.level(slices.Clone(self.Below))
	if err != nil {
		return Map{}, err
	}
	self.Below = below
	return Map{Self: self, Cuts: mk.cuts}, nil
}

type ancestor struct{ name, fingerprint string }

// is reports whether a machine of this name and key is the ancestor.
func (a ancestor) is(name, fingerprint string) bool {
	return a.name == name || fingerprint != "" && a.fingerprint == fingerprint
}

// isHost reports whether n, directly below the ancestor, is the agent on that overlord's own host. Both take
// the host's name by default.
func (a ancestor) isHost(n *Node) bool {
	sameKey := n.Fingerprint != "" && n.Fingerprint == a.fingerprint
	return n.Name == a.name && !n.Overlord && len(n.Below) == 0 && !sameKey
}

// maker checks and copies a tree.
type maker struct {
	path  Path
	line  []ancestor // from the top; line[i] is at path[:i]
	cuts  []Cut
	nodes int
}

// level normalizes siblings in place, and then their subtrees.
func (mk *maker) level(nodes []Node) ([]Node, error) {
	if len(nodes) == 0 {
		return nil, nil
	}
	if len(mk.path) == MaxDepth {
		return nil, faultf("below %s, the map is nested more than %d levels deep", mk.path, MaxDepth)
	}
	kept := nodes[:0]
	for _, n := range nodes {
		if mk.accept(&n) {
			kept = append(kept, n)
		}
	}
	kept = unite(kept)
	if mk.nodes += len(kept); mk.nodes > MaxNodes {
		return nil, faultf("the map has more than %d machines", MaxNodes)
	}
	for i := range kept {
		n := &kept[i]
		mk.path = append(mk.path, n.Name)
		mk.line = append(mk.line, ancestor{n.Name, n.Fingerprint})
		below, err := mk.level(slices.Clone(n.Below))
		if err != nil {
			return nil, err
		}
		n.Below = below
		mk.path = mk.path[:len(mk.path)-1]
		mk.line = mk.line[:len(mk.line)-1]
	}
	return kept, nil
}

// accept lower-cases a node's name, or cuts the node.
func (mk *maker) accept(n *Node) bool {
	place := func() Path { return append(slices.Clone(mk.path), n.Name) }
	name, err := call.ParseName(n.Name)
	if err != nil {
		mk.cuts = append(mk.cuts, Cut{Path: place(), Reason: NotName})
		return false
	}
	n.Name = name
	if len(mk.path) == 0 && mk.line[0].isHost(n) {
		return true
	}
	for i, a := range mk.line {
		if a.is(n.Name, n.Fingerprint) {
			mk.cuts = append(mk.cuts, Cut{Path: place(), Above: i, Fingerprint: n.Fingerprint})
			return false
		}
	}
	return true
}

// unite sorts siblings and merges those with the same name.
func unite(nodes []Node) []Node {
	byName := func(a, b Node) int { return strings.Compare(a.Name, b.Name) }
	if !slices.IsSortedFunc(nodes, byName) {
		slices.SortStableFunc(nodes, byName)
	}
	out := nodes[:0]
	for _, n := range nodes {
		if last := len(out) - 1; last >= 0 && out[last].Name == n.Name {
			out[last].Below = slices.Concat(out[last].Below, n.Below)
			continue
		}
		out = append(out, n)
	}
	return out
}

// Find returns the machine at a place, ignoring case, or false if there is none. An empty path is the top.
// The node must not be changed.
func (m Map) Find(path ...string) (*Node, bool) {
	n := &m.Self
	for _, name := range path {
		below, ok := n.find(strings.ToLower(name))
		if !ok {
			return nil, false
		}
		n = below
	}
	return n, true
}

// All yields every place and its machine, parents first and siblings by name. The path is valid only until
// the next iteration, and the node must not be changed.
func (m Map) All() iter.Seq2[Path, *Node] {
	return func(yield func(Path, *Node) bool) {
		walk(make(Path, 0, MaxDepth), m.Self.Below, yield)
	}
}

func walk(path Path, nodes []Node, yield func(Path, *Node) bool) bool {
	for i := range nodes {
		at := append(path, nodes[i].Name)
		if !yield(at, &nodes[i]) || !walk(at, nodes[i].Below, yield) {
			return false
		}
	}
	return true
}

// Direct returns the sorted names of the direct minions, including sub-overlords.
func (m Map) Direct() []string {
	names := make([]string, len(m.Self.Below))
	for i := range names {
		names[i] = m.Self.Below[i].Name
	}
	return names
}

// Counts summarizes a map.
type Counts struct {
	Machines  int // distinct names
	Places    int // at least Machines, because a machine may have several
	Overlords int // distinct names of sub-overlords, and of machines with children
	Silent    int // distinct names that are silent at every place
	Depth     int // names on the longest path
}

// Count summarizes the map.
func (m Map) Count() Counts {
	const overlord, heard = 1, 2
	var c Counts
	seen := make(map[string]uint8)
	for path, n := range m.All() {
		c.Places++
		c.Depth = max(c.Depth, len(path))
		bits := seen[n.Name]
		if n.Overlord || len(n.Below) > 0 {
			bits |= overlord
		}
		if n.Life != Silent {
			bits |= heard
		}
		seen[n.Name] = bits
	}
	c.Machines = len(seen)
	for _, bits := range seen {
		if bits&overlord != 0 {
			c.Overlords++
		}
		if bits&heard == 0 {
			c.Silent++
		}
	}
	return c
}
