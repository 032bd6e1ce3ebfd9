package call

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// MaxHops limits the overlords that may forward an order or a map query on its way to a machine.
const MaxHops = 16

// Names is the Merkle tree over an order's machines, hashed as in RFC 6962 with the sorted names as
// leaves. It is immutable.
type Names struct {
	names []string
	// levels holds the whole tree, leaves first, so a proof needs no hashing. Each level hashes neighbours
	// in pairs and moves an odd last node up unchanged, which yields the RFC 6962 tree.
	levels [][]tlog.Hash
}

// NewNames builds the tree over a sorted copy of names, which must be valid and distinct.
func NewNames(names []string) (*Names, error) {
	if len(names) == 0 || len(names) > MaxMachines {
		return nil, fmt.Errorf("%w: %d machines", ErrOrder, len(names))
	}
	n := &Names{names: slices.Clone(names)}
	slices.Sort(n.names)
	level := make([]tlog.Hash, len(n.names))
	// These are the hashes of tlog.RecordHash and tlog.NodeHash, without their allocations.
	buf := make([]byte, 0, 256)
	for i, name := range n.names {
		if i > 0 && n.names[i-1] == name {
			return nil, fmt.Errorf("%w: machine %q is named twice", ErrOrder, name)
		}
		buf = append(append(buf[:0], 0), name...)
		level[i] = sha256.Sum256(buf)
	}
	for n.levels = [][]tlog.Hash{level}; len(level) > 1; n.levels = append(n.levels, level) {
		up := make([]tlog.Hash, (len(level)+1)/2)
		for i := range up {
			if up[i] = level[2*i]; 2*i+1 < len(level) {
				buf = append(append(append(buf[:0], 1), level[2*i][:]...), level[2*i+1][:]...)
				up[i] = sha256.Sum256(buf)
			}
		}
		level = up
	}
	return n, nil
}

// Len returns the number of machines.
func (n *Names) Len() int { return len(n.names) }

// All returns the sorted names; the caller must not change them.
func (n *Names) All() []string { return n.names }

// Root returns the tree hash, which the order contains.
func (n *Names) Root() [sha256.Size]byte { return n.levels[len(n.levels)-1][0] }

// Index returns the position of a machine, or false.
func (n *Names) Index(name string) (int, bool) { return slices.BinarySearch(n.names, name) }

// Proof appends the inclusion proof of the machine at position i: 32-byte hashes from the leaf upward.
// They alias the tree and must not be changed.
func (n *Names) Proof(proof [][]byte, i int) [][]byte {
	for _, level := range n.levels[:len(n.levels)-1] {
		if beside := i ^ 1; beside < len(level) {
			proof = append(proof, level[beside][:])
		}
		i >>= 1
	}
	return proof
}

// VerifyName checks that name is the leaf at index among count machines under
// root. The error wraps ErrOrder.
func VerifyName(name string, index, count int, root [sha256.Size]byte, proof [][]byte) error {
	if len(proof) > 64 {
		return fmt.Errorf("%w: the inclusion proof is too long (%d hashes)", ErrOrder, len(proof))
	}
	p := make(tlog.RecordProof, len(proof))
	for i, h := range proof {
		if len(h) != sha256.Size {
			return fmt.Errorf("%w: a hash in the inclusion proof has the wrong length (%d bytes)", ErrOrder, len(h))
		}
		copy(p[i][:], h)
	}
	if index < 0 || index >= count {
		return fmt.Errorf("%w: machine %d of %d", ErrOrder, index, count)
	}
	if err := tlog.CheckRecord(p, int64(count), root, int64(index), tlog.RecordHash([]byte(name))); err != nil {
		return fmt.Errorf("%w: %q is not one of the order's machines", ErrOrder, name)
	}
	return nil
}
