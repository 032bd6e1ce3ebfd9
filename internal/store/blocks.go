package store

import (
	"context"
	"fmt"
	"slices"

	"dominion/audit"
	"dominion/internal/store/auditindex"
	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
)

// The index of the audit log has one row for each full block of records. It is written after the log, so
// it adds no write to an order. An order to 100,000 machines is one folded name in the index. A search
// scans any block that has no row.
const (
	blockSize    = 64
	blocksAtOnce = 64 // in one transaction
	blockColumns = "block, newest_ms, machines, methods, operators"
)

func scanBlock(s scan.Row) (b auditindex.Block, err error) {
	err = s.Scan(&b.Number, &b.Newest, &b.Machines, &b.Methods, &b.Operators)
	return b, err
}

// IndexLog adds the full blocks that the index lacks.
func (db *DB) IndexLog(ctx context.Context) error {
	next, err := scan.One(ctx, db.q, scan.Int, "index", "SELECT coalesce(max(block), -1) + 1 FROM record_blocks")
	if err != nil {
		return err
	}
	emptied, err := db.emptied(ctx)
	if err != nil {
		return err
	}
	head, _ := db.Checkpoint()
	for next = max(next, (emptied+blockSize-1)/blockSize); next < head.Size/blockSize; next += blocksAtOnce {
		var rows []any
		var b auditindex.Block
		for row, err := range db.LogRows(ctx, next*blockSize, min(next+blocksAtOnce, head.Size/blockSize)*blockSize) {
			if err != nil {
				return err
			}
			if r, err := audit.Decode(row.Leaf); err == nil {
				b.Add(r)
			}
			if (row.Index+1)%blockSize == 0 {
				rows, b = append(rows, row.Index/blockSize, b.Newest, b.Machines, b.Methods, b.Operators), auditindex.Block{}
			}
		}
		err := db.Update(ctx, func(tx *Tx) error {
			return tx.insert(ctx, engine.Into{Table: "record_blocks", Columns: blockColumns}, slices.Clone(rows))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// blockCheck compares the index with the records: a changed index would hide them from searches.
type blockCheck struct {
	db      *DB
	want    auditindex.Block
	records int
	problem *audit.Problem
	err     error
}

func (c *blockCheck) add(ctx context.Context, index int64, r *audit.Record) {
	if number := index / blockSize; number != c.want.Number {
		c.want, c.records = auditindex.Block{Number: number}, 0
	}
	c.want.Add(r)
	if c.records++; c.records < blockSize || c.problem != nil || c.err != nil {
		return
	}
	var stored []auditindex.Block
	stored, c.err = scan.All(ctx, c.db.q, scanBlock, "SELECT "+blockColumns+" FROM record_blocks WHERE block = $1", c.want.Number)
	if first := c.want.Number * blockSize; len(stored) > 0 && stored[0] != c.want {
		c.problem = &audit.Problem{Index: first, What: fmt.Sprintf("the search index for records %d to %d was "+
			"changed; empty the table record_blocks to rebuild it", first, index)}
	}
}
