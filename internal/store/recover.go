package store

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
)

// metaLogID holds the id of the audit log.
var metaLogID = meta.NewKey[string]("log_id", meta.Text, meta.Fail)

// StoredLogID reads the id of the audit log.
func (r *Reader) StoredLogID(ctx context.Context) (string, error) {
	id, found, err := metaLogID.Get(ctx, r)
	if err == nil && !found {
		err = fmt.Errorf("%s: %w", metaLogID.Name(), ErrNotFound)
	}
	return id, err
}

// loadLog reads the end of the audit log, compares it with the newest checkpoints inside and outside the
// database, and reports any mismatch.
func (db *DB) loadLog(ctx context.Context) error {
	if err := db.loadSigner(ctx); err != nil {
		return err
	}
	w := db.writer
	var err error
	if w.nextJob, err = scan.One(ctx, db.q, scan.Int, "jobs", "SELECT coalesce(max(num), 0) + 1 FROM jobs"); err != nil {
		return err
	}
	if w.epoch, err = db.lastEpoch(ctx); err != nil {
		return err
	}
	note, size, err := db.LogHead(ctx)
	if err != nil {
		return err
	}
	problem := ""
	if w.tree, err = audit.LoadTree(size, db.hashes(ctx)); err != nil {
		if !errors.Is(err, audit.ErrTree) && !errors.Is(err, ErrNotFound) {
			return err
		}
		w.tree, problem = new(audit.Tree), fmt.Sprintf("the hash tree of the log's %d records is incomplete (%v)",
			size, err)
	}
	c := audit.Checkpoint{LogID: db.LogID(), Epoch: w.epoch, Size: w.tree.Size(), Root: w.tree.Root()}
	if problem == "" {
		problem = db.compareInside(c, note)
	}
	if problem == "" {
		if problem, err = db.compareOutside(ctx, c); err != nil {
			return err
		}
	}
	if problem != "" {
		// Never sign a damaged log: show the last stored checkpoint instead.
		if stored, err := db.openNote(note); err == nil {
			db.head, db.headNote = stored, note
		}
		db.log.Error("audit log damaged", "problem", problem)
		db.problems.audit = problem
		return nil
	}
	if note == nil { // the log is empty
		if note, err = db.signer.Sign(c); err != nil {
			return err
		}
	}
	db.head, db.headNote = c, note
	_ = db.outside(note) // reported as a problem
	return nil
}

// loadSigner finds the log's id, and makes the signer of its checkpoints.
func (db *DB) loadSigner(ctx context.Context) error {
	id, err := db.StoredLogID(ctx)
	if errors.Is(err, ErrNotFound) {
		id = db.opt.LogID
		if c, err := audit.PeekCheckpoint(db.kept); id == "" && err == nil {
			id = c.LogID // the database was lost, its log was not
		}
		if id == "" {
			id = newLogID()
		}
		err = metaLogID.Set(ctx, meta.On(db.writer.link.Raw()), id)
	}
	if err != nil {
		return err
	}
	if db.opt.LogID != "" && db.opt.LogID != id {
		return fmt.Errorf("the store belongs to another overlord: it contains audit log %q, not %q", id, db.opt.LogID)
	}
	db.signer, err = audit.NewSigner(id, db.opt.Overlord, db.opt.LogKey)
	return err
}

func (r *Reader) lastEpoch(ctx context.Context) (uint64, error) {
	n, err := scan.One(ctx, r.q, scan.Int, "epoch", "SELECT coalesce(max(epoch), 0) FROM recoveries")
	return uint64(n), err
}

// compareInside describes any mismatch between the log and its newest checkpoint.
func (db *DB) compareInside(c audit.Checkpoint, note []byte) string {
	if note == nil {
		if c.Size > 0 {
			return fmt.Sprintf("the log has %d records but no checkpoint", c.Size)
		}
		return ""
	}
	stored, err := db.openNote(note)
	switch {
	case err != nil:
		return fmt.Sprintf("the log's newest checkpoint is invalid (%v)", err)
	case stored.Size > c.Size:
		return fmt.Sprintf("the log was truncated: it has %d records, but its newest checkpoint covers %d",
			c.Size, stored.Size)
	case stored != c:
		return fmt.Sprintf("the log was changed: it has %v, but its newest checkpoint says %v", c, stored)
	}
	return ""
}

// compareOutside describes any mismatch between the log and the checkpoint kept outside the database. That
// checkpoint may be older if the overlord was killed, but never newer.
func (db *DB) compareOutside(ctx context.Context, c audit.Checkpoint) (string, error) {
	if db.kept == nil {
		if c.Size > 0 {
			return "the checkpoint kept outside the database is missing", nil
		}
		return "", nil
	}
	o, err := db.openNote(db.kept)
	if err != nil {
		return fmt.Sprintf("the checkpoint kept outside the database is invalid (%v)", err), nil
	}
	switch {
	case o.Epoch > c.Epoch:
		return fmt.Sprintf("the log is an older copy: it is at epoch %d, but the checkpoint kept outside the "+
			"database is at epoch %d", c.Epoch, o.Epoch), nil
	case o.Epoch < c.Epoch:
		// The overlord was killed right after a recovery, which abandoned o.
		r, err := scan.One(ctx, db.q, scanRecovery, "recovery", selectRecoveries+" WHERE epoch = $1", int64(o.Epoch+1))
		if err != nil && !errors.Is(err, ErrNotFound) {
			return "", err
		}
		if err == nil && o.Size <= r.Abandoned {
			return "", nil
		}
		return fmt.Sprintf("the log is at epoch %d, and no recovery explains the checkpoint kept outside the "+
			"database: %v", c.Epoch, o), nil
	case o.Size > c.Size:
		return fmt.Sprintf("the log was truncated or is an older copy: it has %d records, but the checkpoint kept "+
			"outside the database covers %d", c.Size, o.Size), nil
	}
	root, err := audit.RootAt(o.Size, db.hashes(ctx))
	if errors.Is(err, audit.ErrTree) || errors.Is(err, ErrNotFound) || err == nil && root != o.Root {
		return fmt.Sprintf("the log was rewritten: its first %d records do not match the checkpoint kept outside "+
			"the database", o.Size), nil
	}
	return "", err
}

// Recovery is the root key's statement that the log continues from a backup.
type Recovery struct {
	Epoch     uint64
	Abandoned int64  // records of the log that was lost
	Restored  int64  // records of the log that continues
	Statement []byte // signed fleetpb.Recovery
}

const selectRecoveries = "SELECT epoch, abandoned, restored, statement FROM recoveries"

func scanRecovery(s scan.Row) (Recovery, error) {
	var r Recovery
	err := s.Scan(&r.Epoch, &r.Abandoned, &r.Restored, &r.Statement)
	return r, err
}

// Recoveries returns the recoveries that began an epoch later than after, the oldest first.
func (r *Reader) Recoveries(ctx context.Context, after uint64) ([]Recovery, error) {
	return scan.All(ctx, r.q, scanRecovery, selectRecoveries+" WHERE epoch > $1 ORDER BY epoch", int64(after))
}

// RecoveryPlan describes what a recovery would do.
type RecoveryPlan struct {
	Epoch     uint64           // the epoch that would begin
	Abandoned audit.Checkpoint // the newest one known
	Restored  audit.Checkpoint // the log as it is stored
}

// Recovery returns the statement for the plan, with a zero time.
func (p *RecoveryPlan) Recovery() *fleetpb.Recovery {
	return &fleetpb.Recovery{
		LogId: p.Restored.LogID, Epoch: p.Epoch,
		AbandonedSize: uint64(p.Abandoned.Size), AbandonedRoot: p.Abandoned.Root[:],
		RestoredSize: uint64(p.Restored.Size), RestoredRoot: p.Restored.Root[:],
	}
}

// Explained returns a sign function for Recover that supplies a statement signed in advance. If Recover
// finds anything other than the plan, the error has code Busy.
func (p *RecoveryPlan) Explained(statement []byte) func(*fleetpb.Recovery) ([]byte, error) {
	planned := p.Recovery()
	return func(r *fleetpb.Recovery) ([]byte, error) {
		if planned.TimeMs = r.TimeMs; !proto.Equal(planned, r) {
			return nil, call.Errorf(call.Busy, "the audit log or the machines' checkpoints changed in the meantime; "+
				"try again")
		}
		return statement, nil
	}
}

// PlanRecovery returns what Recover would abandon. It compares the log with the checkpoint kept outside
// the database and with seen, the checkpoints that minions remember. If nothing newer is known, the log has no
// problem and the store is not on hold, the error has code Conflict. If a record in the middle is missing, the log cannot
// continue, and the error names the record.
func (db *DB) PlanRecovery(ctx context.Context, seen [][]byte) (RecoveryPlan, error) {
	plan, _, err := db.plan(ctx, &db.Reader, seen)
	return plan, err
}

// node is one stored hash.
type node struct {
	level  int
	number int64
	hash   audit.Hash
}

// plan is PlanRecovery, but also returns the rebuilt tree and the nodes that are stored wrongly.
func (db *DB) plan(ctx context.Context, r *Reader, seen [][]byte) (RecoveryPlan, rebuilt, error) {
	got, err := rebuild(ctx, r)
	if err != nil {
		return RecoveryPlan{}, got, err
	}
	epoch, err := r.lastEpoch(ctx)
	if err != nil {
		return RecoveryPlan{}, got, err
	}
	p := RecoveryPlan{Restored: audit.Checkpoint{LogID: db.LogID(), Epoch: epoch, Size: got.tree.Size(), Root: got.tree.Root()}}
	p.Abandoned = p.Restored
	note, _, err := r.LogHead(ctx)
	if err != nil {
		return RecoveryPlan{}, got, err
	}
	newest, _ := db.Checkpoint() // current, whereas db.kept dates from the start
	notes := append([][]byte{note, db.kept}, seen...)
	if db.AuditProblem() == "" {
		notes[1] = nil
	}
	for _, n := range notes {
		c, err := db.openNote(n)
		switch old := p.Abandoned; {
		case err != nil || c.Epoch < old.Epoch || c.Epoch == old.Epoch && c.Size < old.Size || c == old:
		case c.Epoch == old.Epoch && c.Size == old.Size:
			// Two logs have this size. Only a longer one covers both, and a root of zeros says that none is known.
			p.Abandoned.Size, p.Abandoned.Root = c.Size+1, audit.Hash{}
		default:
			p.Abandoned = c
		}
	}
	p.Epoch = p.Abandoned.Epoch + 1
	restore, err := r.Restore(ctx)
	if err != nil {
		return p, got, err
	}
	if !restore.Held() && db.AuditProblem() == "" && p.Abandoned.Epoch == newest.Epoch && p.Abandoned.Size <= newest.Size {
		return p, got, call.Errorf(call.Conflict, "nothing to recover: the audit log (%v) is intact, and no machine "+
			"has reported a newer checkpoint", newest)
	}
	return p, got, nil
}

type rebuilt struct {
	tree  *audit.Tree
	wrong []node
}

// rebuild computes the tree from the stored leaf hashes alone.
func rebuild(ctx context.Context, r *Reader) (rebuilt, error) {
	out := rebuilt{tree: new(audit.Tree)}
	var done []audit.Hash
	type leaf struct {
		index int64
		hash  audit.Hash
	}
	scanOne := func(s scan.Row) (l leaf, err error) {
		var h []byte
		err = s.Scan(&l.index, &h)
		l.hash = hashOf(h)
		return l, err
	}
	const n = 1000
	leaves := scan.Paged(n, func(last *leaf) ([]leaf, error) {
		at := int64(0)
		if last != nil {
			at = last.index + 1
		}
		return scan.All(ctx, r.q, scanOne, "SELECT idx, hash FROM records WHERE idx >= $1 ORDER BY idx LIMIT $2", at, n)
	})
	for l, err := range leaves {
		i := out.tree.Size()
		if err != nil {
			return out, err
		}
		if l.index != i {
			return out, call.Errorf(call.Failed, "record %d of the audit log is missing, and the log cannot "+
				"continue without it; restore a backup", i)
		}
		done = out.tree.Append(done[:0], l.hash)
		for level := audit.NodeLevel; level < len(done); level++ {
			if h, err := r.LogNode(ctx, level, i>>level); err != nil || h != done[level] {
				out.wrong = append(out.wrong, node{level, i >> level, done[level]})
			}
		}
	}
	return out, nil
}

// Recover continues the log from its stored state. It appends the statement about the abandoned part,
// begins a new epoch and clears AuditProblem. sign signs the statement with the root key (see package
// pki). actor goes into the audit record. See PlanRecovery for seen and for the errors.
func (db *DB) Recover(ctx context.Context, actor string, seen [][]byte, sign func(*fleetpb.Recovery) ([]byte, error)) (RecoveryPlan, error) {
	var p RecoveryPlan
	err := db.update(ctx, &op{recover: true, done: make(chan struct{}), fn: func(tx *Tx) error {
		var err error
		if p, err = tx.recover(ctx, actor, seen, sign); err != nil {
			return err
		}
		return tx.exec(ctx, "DELETE FROM record_blocks")
	}})
	if err != nil {
		return p, fmt.Errorf("recover the audit log: %w", err)
	}
	_, note := db.Checkpoint()
	_ = db.outside(note) // at once, or a verification would still find the log cut; Problem reports an error
	db.report(func(problems *problems) { problems.audit = "" })
	db.log.Warn("the audit log continues after a recovery", "epoch", p.Epoch, "abandoned",
		p.Abandoned.Size, "restored", p.Restored.Size)
	return p, nil
}

func (tx *Tx) recover(ctx context.Context, actor string, seen [][]byte, sign func(*fleetpb.Recovery) ([]byte, error)) (RecoveryPlan, error) {
	if len(tx.leaves) > 0 {
		return RecoveryPlan{}, call.Errorf(call.Busy, "the audit log is being written; try again")
	}
	p, got, err := tx.w.db.plan(ctx, &tx.Reader, seen)
	if err != nil {
		return p, err
	}
	now := tx.w.db.opt.Now().UnixMilli()
	what := p.Recovery()
	what.TimeMs = now
	statement, err := sign(what)
	if err != nil {
		return p, fmt.Errorf("sign the recovery statement: %w", err)
	}
	for _, n := range got.wrong {
		if err := tx.putNode(ctx, n.level, n.number, n.hash); err != nil {
			return p, err
		}
	}
	if err := tx.exec(ctx, "DELETE FROM checkpoints WHERE size > $1", p.Restored.Size); err != nil {
		return p, err
	}
	if err := tx.exec(ctx, "INSERT INTO recoveries (epoch, abandoned, restored, statement) VALUES ($1, $2, $3, $4)",
		int64(p.Epoch), p.Abandoned.Size, p.Restored.Size, statement); err != nil {
		return p, err
	}
	tx.tree, tx.epoch = got.tree, p.Epoch
	_, err = tx.Audit(&auditpb.Record{
		TimeMs: now, Actor: actor, Action: "recovery", Subject: p.Restored.LogID, Statement: statement,
		Detail: fmt.Sprintf("abandoned: %v; the log goes on from %v", p.Abandoned, p.Restored),
	})
	return p, err
}
