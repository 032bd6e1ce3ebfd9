package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// witnesses has, by machine, a checkpoint that we signed and that the log lacks.
type witnesses map[string]audit.Memory

const maxWitnesses = 64

// anOperator is the witness of what an operator's computer remembers. No machine has that name.
const anOperator = "an operator"

// add keeps the witnesses that remember most, since a recovery has to give up their checkpoints.
func (w witnesses) add(name string, m audit.Memory) {
	if w[name] = m; len(w) > maxWitnesses {
		delete(w, slices.MinFunc(slices.Collect(maps.Keys(w)), func(a, b string) int {
			x, y := w[a].Checkpoint, w[b].Checkpoint
			return cmp.Or(cmp.Compare(x.Epoch, y.Epoch), cmp.Compare(x.Size, y.Size))
		}))
	}
}

// AuditProblem explains why the audit log cannot be trusted: it was damaged at startup, or machines
// remember a newer checkpoint. It returns "" if the log is sound.
func (k *Storage) AuditProblem() string {
	if p := k.DB.AuditProblem(); p != "" {
		return p
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.seen) == 0 {
		return ""
	}
	return fmt.Sprintf("the audit log was rolled back: a newer checkpoint was seen by %s; "+
		"if the store was restored, run: dominion recover",
		target.Fold(slices.Collect(maps.Keys(k.seen))))
}

// LateWitnesses returns who remembers more of a lost log than its recovery gave up, and so refuses this one.
func (k *Storage) LateWitnesses() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.late))
}

// Revision grows with each recovery, amendment and change. Machines need a new head of the log after each.
func (k *Storage) Revision() uint64 {
	c, _ := k.DB.Checkpoint()
	k.mu.Lock()
	defer k.mu.Unlock()
	return c.Epoch + k.amendments + k.Changes.Count()
}

// Head returns the newest checkpoint, with the proof for a machine that remembers the checkpoints in notes; machine
// is empty for an operator. A machine's checkpoint that the log lacks puts the store on hold.
func (k *Storage) Head(ctx context.Context, machine string, notes [][]byte) (*fleetpb.LogHead, error) {
	var mine audit.Memory
	for _, n := range notes {
		if c, err := audit.PeekCheckpoint(n); err == nil && c.LogID == k.LogID() {
			mine = audit.Memory{Checkpoint: c, Note: slices.Clone(n)}
		}
	}
	h, err := k.DB.HeadFor(ctx, mine.Note)
	if err != nil {
		return nil, err
	}
	h.LogKey = k.LogKeyStatement()
	ahead := mine.Note != nil && machine != "" && k.lacks(mine.Checkpoint, h) && k.signedByUs(mine.Note)
	late := false
	if now, _ := k.DB.Checkpoint(); mine.Note != nil && mine.Checkpoint.Epoch < now.Epoch && k.signedByUs(mine.Note) {
		amend, err := k.findAmendment(ctx, mine.Checkpoint)
		if err != nil {
			return nil, err
		}
		late = amend != nil
	}
	k.mu.Lock()
	delete(k.seen, machine)
	delete(k.late, machine)
	if now, _ := k.DB.Checkpoint(); ahead && mine.Checkpoint.Epoch >= now.Epoch { // a recovery may have ended meanwhile
		k.seen.add(machine, mine)
		k.Hold(ctx, machine+" remembers audit records that it lacks")
	} else if late || ahead {
		k.late.add(cmp.Or(machine, anOperator), mine)
	}
	k.mu.Unlock()
	return h, nil
}

// lacks reports whether c is missing from the log, although no recovery lies between them. head has the proof from c.
func (k *Storage) lacks(c audit.Checkpoint, head *fleetpb.LogHead) bool {
	now, err := audit.PeekCheckpoint(head.Checkpoint)
	switch {
	case err != nil: // the log is damaged, or its store is new
		return k.LogSize() == 0 && c.Size > 0
	case c.Epoch != now.Epoch:
		return c.Epoch > now.Epoch
	case c.Size >= now.Size:
		return c.Size > now.Size || c.Root != now.Root
	}
	// The log may have grown past c since the restore. Without a proof its tree is damaged, which is no restore.
	return len(head.Proof) > 0 && audit.CheckConsistency(head.Proof, c.Size, c.Root, now.Size, now.Root) != nil
}

// signedByUs reports whether our own log key signed a checkpoint.
func (k *Storage) signedByUs(note []byte) bool {
	_, err := audit.OpenCheckpoint(note, k.logKey)
	return err == nil
}

// findAmendment follows the root's statements from a checkpoint of an earlier epoch, as a machine does. It returns
// the statement that is needed in place of the first one that is missing or gives up too little, or nil.
func (k *Storage) findAmendment(ctx context.Context, at audit.Checkpoint) (*fleetpb.Recovery, error) {
	rows, err := k.DB.Recoveries(ctx, at.Epoch)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		r, err := pki.OpenRecovery(k.rootCert(), row.Statement)
		if err != nil {
			return nil, fmt.Errorf("read the recovery statement of epoch %d: %w", row.Epoch, err)
		}
		switch size := uint64(at.Size); {
		case r.Epoch != at.Epoch+1 || r.AbandonedSize < size:
			r.Epoch, r.AbandonedSize, r.AbandonedRoot, r.TimeMs = at.Epoch+1, size, at.Root[:], 0
			return r, nil
		case r.AbandonedSize == size && audit.Hash(r.AbandonedRoot) != at.Root:
			// Two lost logs have this size. Only a longer one covers both, and a root of zeros says that none is known.
			r.AbandonedSize, r.AbandonedRoot, r.TimeMs = size+1, new(audit.Hash)[:], 0
			return r, nil
		}
		at = audit.Checkpoint{Epoch: r.Epoch, Size: int64(r.RestoredSize), Root: audit.Hash(r.RestoredRoot)}
	}
	return nil, nil
}

// An Explainer fetches the root's statement about a recovery from the host of the root's key. It is nil on that host.
type Explainer func(context.Context, *fleetpb.Recovery) ([]byte, error)

// AmendRecoveries has the root give up what the late witnesses remember, and reports whether there were any.
func (k *Storage) AmendRecoveries(ctx context.Context, c caller.Caller, explain Explainer) (amended bool, err error) {
	if explain == nil {
		explain = func(_ context.Context, r *fleetpb.Recovery) ([]byte, error) {
			r.TimeMs = time.Now().UnixMilli()
			return pki.SignRecovery(k.root, r)
		}
	}
	k.mu.Lock()
	late := maps.Clone(k.late)
	k.mu.Unlock()
	// The longest goes first: its statement usually covers all, and a sub-overlord needs a token for each.
	for _, name := range slices.SortedFunc(maps.Keys(late),
		func(a, b string) int { return cmp.Compare(late[b].Checkpoint.Size, late[a].Checkpoint.Size) }) {
		for {
			r, err := k.findAmendment(ctx, late[name].Checkpoint)
			if err != nil {
				return amended, err
			}
			if r == nil {
				break
			}
			statement, err := explain(ctx, r)
			if err == nil {
				err = k.DB.Update(ctx, func(tx *store.Tx) error {
					return tx.AmendRecovery(ctx, c.Actor(), r, statement)
				})
			}
			if err != nil {
				return amended, fmt.Errorf("record the loss of the audit records that %s has seen: %w", name, err)
			}
			k.mu.Lock()
			k.amendments++
			k.mu.Unlock()
		}
		amended = true
		k.mu.Lock()
		delete(k.late, name)
		k.mu.Unlock()
	}
	return amended, nil
}

// Recover records a restore from backup in the audit log. Without confirm it only reports what it would abandon.
func (k *Storage) Recover(ctx context.Context, c caller.Caller, confirm bool, explain Explainer) (*apipb.AuditRecoverResponse, error) {
	if err := k.SaveRestore(ctx); err != nil { // the store begins an epoch for a hold that it knows of
		return nil, err
	}
	notes := [][]byte{readMark(k.dir)}
	k.mu.Lock()
	for _, m := range k.seen {
		notes = append(notes, m.Note)
	}
	k.mu.Unlock()
	plan, err := k.DB.PlanRecovery(ctx, notes)
	sign := func(r *fleetpb.Recovery) ([]byte, error) { return pki.SignRecovery(k.root, r) }
	if err == nil && confirm && explain != nil {
		var statement []byte // fetched first: the answer is slow and must not block the store
		if statement, err = explain(ctx, plan.Recovery()); err == nil {
			sign = plan.Explained(statement)
		}
	}
	if err == nil && confirm {
		plan, err = k.DB.Recover(ctx, c.Actor(), notes, sign)
	}
	if err != nil {
		return nil, err
	}
	if confirm {
		k.mu.Lock()
		clear(k.seen)
		k.mu.Unlock()
		k.followMark()
	}
	return &apipb.AuditRecoverResponse{
		Epoch: plan.Epoch, AbandonedSize: uint64(plan.Abandoned.Size), RestoredSize: uint64(plan.Restored.Size),
		Done: confirm,
	}, nil
}
