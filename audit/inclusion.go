package audit

import (
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
)

// ProveInclusion proves that the tree of size leaves contains the leaf at index (RFC 6962, section 2.1.1).
func ProveInclusion(index, size int64, r Hashes) ([][]byte, error) {
	p, err := tlog.ProveRecord(size, index, r)
	if err != nil {
		return nil, fmt.Errorf("prove that record %d is in the audit log of %d records: %w", index, size, err)
	}
	out := make([][]byte, len(p))
	for i := range p {
		out[i] = p[i][:]
	}
	return out, nil
}

// CheckInclusion checks a proof from ProveInclusion against a checkpoint; errors wrap ErrTree.
func CheckInclusion(proof [][]byte, index int64, leaf []byte, c Checkpoint) error {
	p := make(tlog.RecordProof, len(proof))
	for i, h := range proof {
		if len(h) != tlog.HashSize {
			return fmt.Errorf("%w: a hash in the proof has an invalid length (%d bytes)", ErrTree, len(h))
		}
		p[i] = Hash(h)
	}
	if c.Size > maxSize || tlog.CheckRecord(p, c.Size, c.Root, index, LeafHash(leaf)) != nil {
		return fmt.Errorf("%w: the log of %d records does not contain this record at index %d", ErrTree, c.Size, index)
	}
	return nil
}
