package store

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"iter"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
)

// Audit appends a leaf when the transaction commits, and returns its index. A record without a time gets
// the current time. While AuditProblem is set, the error has code Unavailable.
func (tx *Tx) Audit(r *auditpb.Record) (int64, error) { return tx.AuditNoted(r, nil) }

// AuditNoted is Audit for a record with a note beside it. It sets the record's digest.
func (tx *Tx) AuditNoted(r *auditpb.Record, note audit.Note) (int64, error) {
	if note != nil {
		r.Digest = note.Digest()
	}
	if r.TimeMs == 0 {
		r.TimeMs = tx.w.db.opt.Now().UnixMilli()
	}
	if tx.refused != "" && tx.mayOwe && note == nil {
		return 0, tx.owe(r)
	}
	if tx.refused != "" {
		return 0, unavailable("the audit log takes no records: " + tx.refused + "; see: dominion audit verify")
	}
	leaf, err := audit.Encode(r)
	if err != nil {
		return 0, fmt.Errorf("audit %s: %w", r.GetAction(), err)
	}
	tx.leaves = append(tx.leaves, audit.Row{Leaf: leaf, Note: note})
	index := tx.tree.Size() + int64(len(tx.leaves)) - 1
	tx.appended = append(tx.appended, Appended{Index: index, Record: r, Leaf: leaf})
	return index, nil
}

// Appended is a record that a transaction has added to the audit log.
type Appended struct {
	Index  int64
	Record *auditpb.Record
	Leaf   []byte // Leaf is the encoded record.
}

const recordColumns = "idx, hash, leaf, note"

// seal appends the group's leaves to the log and returns the new signed checkpoint; nil without leaves.
func (tx *Tx) seal(ctx context.Context) ([]byte, error) {
	if err := tx.countOutputs(ctx); err != nil || len(tx.leaves) == 0 {
		return nil, err
	}
	rows := make([]any, 0, 4*len(tx.leaves))
	var done []audit.Hash
	for _, row := range tx.leaves {
		i := tx.tree.Size()
		h := audit.LeafHash(row.Leaf)
		done = tx.tree.Append(done[:0], h)
		for level := audit.NodeLevel; level < len(done); level++ {
			if err := tx.putNode(ctx, level, i>>level, done[level]); err != nil {
				return nil, err
			}
		}
		rows = append(rows, i, h[:], row.Leaf, []byte(row.Note))
	}
	if err := tx.insert(ctx, engine.Into{Table: "records", Columns: recordColumns}, rows); err != nil {
		return nil, err
	}
	tx.leaves = nil
	c := audit.Checkpoint{LogID: tx.w.db.LogID(), Epoch: tx.epoch, Size: tx.tree.Size(), Root: tx.tree.Root()}
	note, err := tx.w.db.signer.Sign(c)
	if err != nil {
		return nil, err
	}
	return note, tx.exec(ctx, "INSERT INTO checkpoints (size, epoch, note) VALUES ($1, $2, $3)", c.Size, int64(c.Epoch), note)
}

func (tx *Tx) putNode(ctx context.Context, level int, number int64, h audit.Hash) error {
	return tx.exec(ctx, "INSERT INTO nodes (level, number, hash) VALUES ($1, $2, $3) ON CONFLICT (level, number) DO UPDATE SET hash = excluded.hash", level, number, h[:])
}

// Record returns one leaf.
func (r *Reader) Record(ctx context.Context, index int64) (audit.Row, error) {
	return scan.One(ctx, r.q, scanRow, fmt.Sprintf("audit record %d", index), "SELECT idx, leaf, hash, note FROM records WHERE idx = $1", index)
}

// rowsPerPage is the page size for reading leaves. A leaf has at most 16 MiB, and seldom 1 KiB.
const rowsPerPage = 64

// LogRows yields the leaves with from <= index < to, in their order.
func (r *Reader) LogRows(ctx context.Context, from, to int64) iter.Seq2[audit.Row, error] {
	return scan.Paged(rowsPerPage, func(last *audit.Row) ([]audit.Row, error) {
		at := from
		if last != nil {
			at = last.Index + 1
		}
		return scan.All(ctx, r.q, scanRow, "SELECT idx, leaf, hash, note FROM records WHERE idx >= $1 AND idx < $2 ORDER BY idx LIMIT $3", at, to, rowsPerPage)
	})
}

// LogRowsBackwards yields the leaves with index < before, the newest first.
func (r *Reader) LogRowsBackwards(ctx context.Context, before int64) iter.Seq2[audit.Row, error] {
	return scan.Paged(rowsPerPage, func(last *audit.Row) ([]audit.Row, error) {
		at := before
		if last != nil {
			at = last.Index
		}
		return scan.All(ctx, r.q, scanRow, "SELECT idx, leaf, hash, note FROM records WHERE idx < $1 ORDER BY idx DESC LIMIT $2", at, rowsPerPage)
	})
}

func scanRow(s scan.Row) (audit.Row, error) {
	var row audit.Row
	var h []byte
	if err := s.Scan(&row.Index, &row.Leaf, &h, (*[]byte)(&row.Note)); err != nil {
		return audit.Row{}, err
	}
	row.Hash = hashOf(h)
	return row, nil
}

// hashOf converts a stored hash. One of the wrong length has been tampered with and becomes the zero hash,
// which matches nothing.
func hashOf(b []byte) audit.Hash {
	if len(b) != len(audit.Hash{}) {
		return audit.Hash{}
	}
	return audit.Hash(b)
}

func scanHash(s scan.Row) (audit.Hash, error) {
	b, err := scan.Bytes(s)
	return hashOf(b), err
}

// LogHead returns the newest stored checkpoint (nil: none) and the highest record index plus one.
func (r *Reader) LogHead(ctx context.Context) (note []byte, size int64, err error) {
	type head struct {
		note []byte
		size int64
	}
	h, err := scan.One(ctx, r.q, func(s scan.Row) (h head, err error) {
		err = s.Scan(&h.note, &h.size)
		return h, err
	}, "audit log", "SELECT (SELECT note FROM checkpoints ORDER BY size DESC LIMIT 1), coalesce((SELECT max(idx) FROM records), -1) + 1")
	return h.note, h.size, err
}

// LogCheckpoints yields the stored checkpoints that cover at most size records, the smallest first.
func (r *Reader) LogCheckpoints(ctx context.Context, size int64) iter.Seq2[[]byte, error] {
	const n = 1000
	type row struct {
		size int64
		note []byte
	}
	scanOne := func(s scan.Row) (c row, err error) {
		err = s.Scan(&c.size, &c.note)
		return c, err
	}
	rows := scan.Paged(n, func(last *row) ([]row, error) {
		after := int64(-1)
		if last != nil {
			after = last.size
		}
		return scan.All(ctx, r.q, scanOne, "SELECT size, note FROM checkpoints WHERE size > $1 AND size <= $2 ORDER BY size LIMIT $3", after, size, n)
	})
	return func(yield func([]byte, error) bool) {
		for c, err := range rows {
			if !yield(c.note, err) {
				return
			}
		}
	}
}

// LogNode returns a stored node of the tree.
func (r *Reader) LogNode(ctx context.Context, level int, number int64) (audit.Hash, error) {
	return scan.One(ctx, r.q, scanHash, fmt.Sprintf("node %d/%d of the audit tree", level, number), "SELECT hash FROM nodes WHERE level = $1 AND number = $2", level, number)
}

// hashes reads the stored tree, for proofs.
func (r *Reader) hashes(ctx context.Context) audit.Hashes {
	return audit.Hashes{
		Leaves: func(first int64, n int) ([]audit.Hash, error) {
			return scan.All(ctx, r.q, scanHash, "SELECT hash FROM records WHERE idx >= $1 AND idx < $2 ORDER BY idx", first, first+int64(n))
		},
		Node: func(level int, number int64) (audit.Hash, error) { return r.LogNode(ctx, level, number) },
	}
}

// A consistencyProof leads from the log of some size to a checkpoint.
type consistencyProof struct {
	from   int64
	to     audit.Checkpoint
	hashes [][]byte
}

// proveConsistency remembers its last proof, because most machines of a fleet ask for the same.
func (db *DB) proveConsistency(ctx context.Context, from int64, to audit.Checkpoint) ([][]byte, error) {
	if last := db.lastProof.Load(); last != nil && last.from == from && last.to == to {
		return last.hashes, nil
	}
	hashes, err := audit.ProveConsistency(from, to.Size, db.hashes(ctx))
	if err == nil {
		db.lastProof.Store(&consistencyProof{from: from, to: to, hashes: hashes})
	}
	return hashes, err
}

// HeadFor returns the newest checkpoint for a minion that remembers an earlier one (nil: none). It adds a
// consistency proof and the root's recovery statements since that checkpoint's epoch. The caller adds the
// log key's certificate. If nothing can be proved or the log is damaged, the head lacks a proof or a
// checkpoint, and the minion refuses it.
func (db *DB) HeadFor(ctx context.Context, remembered []byte) (*fleetpb.LogHead, error) {
	c, note := db.Checkpoint()
	head := &fleetpb.LogHead{Checkpoint: note}
	if remembered == nil {
		return head, nil
	}
	old, err := audit.PeekCheckpoint(remembered)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	from := old.Size
	if old.Epoch < c.Epoch {
		statements, err := db.Recoveries(ctx, old.Epoch)
		if err != nil {
			return nil, err
		}
		for i, r := range statements {
			if i == len(statements)-1 {
				head.Recovery, from = r.Statement, r.Restored
			} else {
				head.RecoveriesBefore = append(head.RecoveriesBefore, r.Statement)
			}
		}
	}
	if from > c.Size {
		return head, nil
	}
	head.Proof, err = db.proveConsistency(ctx, from, c)
	if errors.Is(err, audit.ErrTree) || errors.Is(err, ErrNotFound) {
		return head, nil // the log is damaged
	}
	return head, err
}

// Verify recomputes the whole log and compares it with outside, the newest
// checkpoint kept outside the database (nil: none), and with the results.
func (db *DB) Verify(ctx context.Context, outside []byte, progress func(done, total int64)) (*audit.Report, error) {
	db.rewriting.RLock()
	defer db.rewriting.RUnlock()
	blocks := blockCheck{db: db}
	report, err := audit.Verify(ctx, db, db, audit.VerifyOptions{
		Keys: db.logKeys(), Outside: outside, Progress: progress,
		Each: func(index int64, r *audit.Record) { blocks.add(ctx, index, r) },
	})
	report.Problem = cmp.Or(report.Problem, blocks.problem)
	return report, cmp.Or(err, blocks.err)
}

func (db *DB) logKeys() []audit.LogKey {
	return append([]audit.LogKey{db.signer.Key()}, db.opt.LogKeys...)
}

func (db *DB) openNote(note []byte) (audit.Checkpoint, error) {
	err := errors.New("no audit log key is available")
	for _, key := range db.logKeys() {
		var c audit.Checkpoint
		if c, err = audit.OpenCheckpoint(note, key); err == nil {
			return c, nil
		}
	}
	return audit.Checkpoint{}, err
}

// opensFirst is openNote for the time before the log's id is known. It takes the id from the note.
func (db *DB) opensFirst(note []byte) error {
	c, err := audit.PeekCheckpoint(note)
	if err != nil {
		return err
	}
	if db.signer, err = audit.NewSigner(c.LogID, db.opt.Overlord, db.opt.LogKey); err != nil {
		return err
	}
	_, err = db.openNote(note)
	return err
}

// VerifyLog recomputes the audit log of a store that is not open as a DB, with the keys and the checkpoint of opt.
func (r *Reader) VerifyLog(
	ctx context.Context, opt Options, progress func(done, total int64, what string),
) (*audit.Report, error) {
	id, err := r.StoredLogID(ctx)
	if err != nil {
		return nil, err
	}
	public, ok := opt.LogKey.Public().(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("the log key is not an Ed25519 key")
	}
	outside, err := opt.outside()
	if err != nil {
		return nil, err
	}
	return audit.Verify(ctx, r, r, audit.VerifyOptions{
		Keys:     append([]audit.LogKey{{LogID: id, Overlord: opt.Overlord, Public: public}}, opt.LogKeys...),
		Outside:  outside,
		Progress: func(done, total int64) { progress(done, total, "records verified") },
	})
}
