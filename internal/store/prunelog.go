package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/internal/store/column"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
)

// metaEmptied holds the index before which records have no content.
var metaEmptied = meta.NewKey[int64]("audit_pruned", meta.Decimal, meta.Fail)

// errChanged means that the log differs from the one that was signed.
var errChanged = errors.New("the audit log failed verification; see: dominion audit verify")

// emptied returns the index before which records have no content.
func (r *Reader) emptied(ctx context.Context) (int64, error) {
	index, _, err := metaEmptied.Get(ctx, r)
	return index, err
}

// pruneRange is a range of the log whose content may be removed.
type pruneRange struct {
	from, to int64
	bytes    int64
	newest   time.Time // of its records
	worth    bool      // it holds more than records of pruning; pruning only those would never end
	why      string
}

// records removes the content of the oldest records. It logs the removal first, then works in batches.
func (p *Pruner) records(ctx context.Context, now time.Time) (int64, error) {
	s, err := p.choose(ctx, now)
	if err != nil || !s.worth {
		return 0, err
	}
	n, err := p.steps(ctx, func(tx *Tx) (int64, bool, error) {
		at, err := tx.emptied(ctx)
		if err != nil {
			return 0, false, err
		}
		if at == s.from {
			if _, err := tx.Audit(&auditpb.Record{
				Actor: "overlord/" + p.db.opt.Overlord, Action: audit.ActionPrunedRecords, Pruned: &auditpb.Pruned{Records: uint64(s.to), UntilMs: column.Millis(s.newest)},
				Detail: fmt.Sprintf("content of the records before %d: %s", s.to, s.why),
			}); err != nil {
				return 0, false, err
			}
		}
		end, err := tx.emptyRecords(ctx, at, s.to)
		return end - at, end < s.to, err
	})
	if p.bytes -= s.bytes; err != nil {
		p.counted = nil
	}
	return n, err
}

// choose finds the records that are old enough to remove, and checks them against the signed head.
func (p *Pruner) choose(ctx context.Context, now time.Time) (s pruneRange, err error) {
	db := p.db
	head, _ := db.Checkpoint()
	if s.from, err = db.emptied(ctx); err != nil {
		return s, err
	}
	s.to = s.from
	needed, err := scan.One(ctx, db.q, scan.Int, "oldest job", "SELECT record FROM jobs ORDER BY num LIMIT 1")
	if errors.Is(err, ErrNotFound) {
		needed, err = head.Size, nil
	}
	if err != nil {
		return s, err
	}
	excess, err := p.excess(ctx, s.from, head)
	if err != nil {
		return s, err
	}
	tree, err := audit.LoadTree(s.from, db.hashes(ctx))
	if err != nil {
		return s, err
	}
	root, next := tree.Root(), s
	for row, err := range db.LogRows(ctx, s.from, min(needed, head.Size)) {
		if err != nil {
			return s, err
		}
		if len(row.Leaf) == 0 { // it was redacted, and goes with the next old record
			tree.Append(nil, row.Hash)
			continue
		}
		r, err := audit.Decode(row.Leaf)
		if err != nil || audit.LeafHash(row.Leaf) != row.Hash {
			return s, errChanged
		}
		t := column.FromMillis(r.TimeMs)
		why := p.why(now.Sub(t), excess-next.bytes)
		if why == "" && !t.After(now) {
			break
		}
		tree.Append(nil, row.Hash)
		next.to, next.bytes, next.why = row.Index+1, next.bytes+int64(len(row.Leaf)), why
		next.worth = next.worth || r.Pruned == nil
		if why == "" { // dated in the future by a wrong clock; it is removed with the next old record
			continue
		}
		if t.After(next.newest) {
			next.newest = t
		}
		s, root = next, tree.Root()
	}
	proof, err := audit.ProveConsistency(s.to, head.Size, db.hashes(ctx))
	if err == nil {
		err = audit.CheckConsistency(proof, s.to, root, head.Size, head.Root)
	}
	if errors.Is(err, audit.ErrTree) {
		err = errChanged
	}
	return s, err
}

// why returns the reason to remove the content of a record of this age; empty: it stays. A record younger
// than the retention of jobs may vouch for a job, whatever the tables say.
func (p *Pruner) why(age time.Duration, excess int64) string {
	switch {
	case p.keep.Jobs == 0 || age < p.keep.Jobs:
		return ""
	case p.keep.Records > 0 && age >= p.keep.Records:
		return fmt.Sprintf("older than %s", p.keep.Records)
	case excess > 0:
		return fmt.Sprintf("more than %d bytes", p.keep.RecordSize)
	}
	return ""
}

// excess returns how many bytes of content to remove. It aims a tenth below the limit, so that not every
// run has to prune. It reads only the records added since its last call.
func (p *Pruner) excess(ctx context.Context, from int64, head audit.Checkpoint) (int64, error) {
	if p.keep.RecordSize == 0 {
		return 0, nil
	}
	tree := p.counted
	p.counted = nil // restored on success
	if tree == nil {
		var err error
		if tree, err = audit.LoadTree(from, p.db.hashes(ctx)); err != nil {
			return 0, err
		}
		p.bytes = 0
	}
	for row, err := range p.db.LogRows(ctx, tree.Size(), head.Size) {
		if err != nil {
			return 0, err
		}
		if len(row.Leaf) > 0 && audit.LeafHash(row.Leaf) != row.Hash {
			return 0, errChanged
		}
		tree.Append(nil, row.Hash)
		p.bytes += int64(len(row.Leaf))
	}
	if tree.Size() != head.Size || tree.Root() != head.Root {
		return 0, errChanged
	}
	p.counted = tree
	if p.bytes <= p.keep.RecordSize {
		return 0, nil
	}
	return p.bytes - p.keep.RecordSize/10*9, nil
}

// emptyRecords removes the content of some records, and the checkpoints before their end. It returns the
// index that it reached. The records of kept cluster versions stay.
func (tx *Tx) emptyRecords(ctx context.Context, from, to int64) (end int64, err error) {
	left := pruneBudget{pruneRows, pruneBytes}
	end, err = left.take(ctx, tx, "SELECT idx, length(leaf) FROM records WHERE idx >= $1 AND idx < $2 ORDER BY idx LIMIT $3", from, to)
	if err != nil {
		return from, err
	}
	return end, errors.Join(
		tx.exec(ctx, "UPDATE records SET leaf = $1, note = NULL WHERE idx >= $2 AND idx < $3 AND idx NOT IN (SELECT record FROM cluster_versions)", []byte{}, from, end),
		tx.exec(ctx, "DELETE FROM checkpoints WHERE size < $1", end),
		tx.exec(ctx, "DELETE FROM record_blocks WHERE block < $1", (end+blockSize-1)/blockSize),
		metaEmptied.Set(ctx, tx, end),
	)
}
