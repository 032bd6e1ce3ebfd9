package audit

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"

	"dominion/api/fleetpb"
	"dominion/call"
)

// Trust verifies statements signed by the root key. Package pki provides both functions.
type Trust struct {
	// LogKey opens a signed fleetpb.LogKey. Required.
	LogKey func(signed []byte) (logID, overlord string, pub ed25519.PublicKey, err error)
	// Recovery opens a signed fleetpb.Recovery. Required.
	Recovery func(signed []byte) (*fleetpb.Recovery, error)
}

// Memory is the newest checkpoint that a minion has seen of one log. The zero Memory is empty.
type Memory struct {
	Checkpoint Checkpoint
	Note       []byte // the signed checkpoint; nil if empty
}

const (
	maxRecoveries = 64 // statements in one log head
	maxMemories   = 64 // logs that a minion remembers
)

// Accept checks that a log head continues the remembered checkpoint, and returns the new Memory. It has no
// side effects. The head must be of the same log, and signed by a log key that the root certified. In the
// same epoch, it must prove that it extends the remembered tree. In a higher epoch, it needs a root
// statement for each epoch in between, which abandons the remembered checkpoint or a later one. The error
// is a *call.Error with code AuditRefused and the reason.
func (m Memory) Accept(head *fleetpb.LogHead, t Trust) (Memory, error) {
	if head == nil {
		return Memory{}, call.Errorf(call.AuditRefused, "the overlord sent no audit checkpoint")
	}
	id, overlord, pub, err := t.LogKey(head.GetLogKey())
	if err != nil {
		return Memory{}, call.Errorf(call.AuditRefused, "the overlord's audit log key is not certified by the root "+
			"key: %v", err)
	}
	c, err := OpenCheckpoint(head.GetCheckpoint(), LogKey{LogID: id, Overlord: overlord, Public: pub})
	if err != nil {
		return Memory{}, call.Errorf(call.AuditRefused, "the overlord's audit checkpoint was rejected: %v", err)
	}
	if m.Note != nil {
		if err := m.check(c, head, t); err != nil {
			return Memory{}, err
		}
	}
	return Memory{Checkpoint: c, Note: bytes.Clone(head.GetCheckpoint())}, nil
}

func (m Memory) check(c Checkpoint, head *fleetpb.LogHead, t Trust) error {
	old := m.Checkpoint
	switch {
	case c.LogID != old.LogID:
		return call.Errorf(call.AuditRefused, "the overlord presented audit log %q, but this machine expects %q",
			c.LogID, old.LogID)
	case c.Epoch < old.Epoch:
		return call.Errorf(call.AuditRefused, "the overlord's audit log is an older copy: it is at epoch %d, but "+
			"this machine has already seen epoch %d", c.Epoch, old.Epoch)
	case c.Epoch > old.Epoch:
		return checkRecovered(old, c, head, t)
	case c.Size == old.Size && c.Root == old.Root:
		return nil // two sessions delivered it at once, so the proof is stale
	case c.Size < old.Size:
		return call.Errorf(call.AuditRefused, "the overlord's audit log was truncated or is an older copy: it has "+
			"%d records, but this machine has already seen %d; after a restore from a backup, run: dominion recover",
			c.Size, old.Size)
	}
	if err := CheckConsistency(head.GetProof(), old.Size, old.Root, c.Size, c.Root); err != nil {
		return call.Errorf(call.AuditRefused, "the overlord's audit log was rewritten: its %d records do not start "+
			"with the %d that this machine has already seen", c.Size, old.Size)
	}
	return nil
}

// checkRecovered follows the root's statements from the remembered epoch to c's.
func checkRecovered(old, c Checkpoint, head *fleetpb.LogHead, t Trust) error {
	statements := append(slices.Clone(head.GetRecoveriesBefore()), head.GetRecovery())
	if len(statements) > maxRecoveries {
		return call.Errorf(call.AuditRefused, "the overlord sent %d recovery statements (the limit is %d)",
			len(statements), maxRecoveries)
	}
	at := old
	for _, s := range statements {
		if len(s) == 0 {
			continue
		}
		r, err := t.Recovery(s)
		if err != nil {
			return call.Errorf(call.AuditRefused, "the recovery statement is not signed with the root key: %v", err)
		}
		if r.GetLogId() != old.LogID || r.GetEpoch() <= at.Epoch {
			continue
		}
		next, err := recovered(at, r)
		if err != nil {
			return err
		}
		at = next
	}
	if at.Epoch != c.Epoch {
		return call.Errorf(call.AuditRefused, "the overlord's audit log is at epoch %d, but no signed recovery "+
			"statement explains the change from epoch %d", c.Epoch, at.Epoch)
	}
	if err := CheckConsistency(head.GetProof(), at.Size, at.Root, c.Size, c.Root); err != nil {
		return call.Errorf(call.AuditRefused, "the overlord's audit log of %d records does not start with the %d "+
			"records listed in the signed recovery statement", c.Size, at.Size)
	}
	return nil
}

// recovered returns the checkpoint from which the log continues after r. It fails unless r abandons old or
// a later checkpoint.
func recovered(old Checkpoint, r *fleetpb.Recovery) (Checkpoint, error) {
	abandoned, restored := r.GetAbandonedSize(), r.GetRestoredSize()
	if len(r.GetAbandonedRoot()) != len(Hash{}) || len(r.GetRestoredRoot()) != len(Hash{}) || abandoned > maxSize || restored > maxSize {
		return Checkpoint{}, call.Errorf(call.AuditRefused, "the recovery statement is malformed")
	}
	if r.GetEpoch() != old.Epoch+1 {
		return Checkpoint{}, call.Errorf(call.AuditRefused, "the recovery statement starts epoch %d, but this "+
			"machine last saw epoch %d, so the statements between are missing; on the overlord's host, run: "+
			"dominion recover", r.GetEpoch(), old.Epoch)
	}
	if int64(abandoned) < old.Size || int64(abandoned) == old.Size && !bytes.Equal(r.GetAbandonedRoot(), old.Root[:]) {
		return Checkpoint{}, call.Errorf(call.AuditRefused, "the recovery statement replaces a log of %d records, "+
			"root %x…, but this machine has seen %s, so something else was lost; if the restore explains that, run "+
			"on the overlord's host: dominion recover", abandoned, r.GetAbandonedRoot()[:4], old)
	}
	return Checkpoint{LogID: old.LogID, Epoch: r.GetEpoch(), Size: int64(restored), Root: Hash(r.GetRestoredRoot())}, nil
}

// Memories holds a minion's Memory of every log it has seen, by log id.
type Memories map[string]Memory

// Accept is Memory.Accept for a head of any log. The caller writes the result to disk, and then stores it
// under its log id.
func (ms Memories) Accept(head *fleetpb.LogHead, t Trust) (Memory, error) {
	c, err := PeekCheckpoint(head.GetCheckpoint())
	if err != nil {
		return Memory{}, call.Errorf(call.AuditRefused, "the overlord's audit checkpoint was rejected: %v", err)
	}
	m, known := ms[c.LogID]
	if !known && len(ms) >= maxMemories {
		return Memory{}, call.Errorf(call.AuditRefused, "this machine already tracks %d audit logs, which is the "+
			"limit", len(ms))
	}
	return m.Accept(head, t)
}

// Notes returns the signed checkpoints for HELLO, sorted by log id.
func (ms Memories) Notes() [][]byte {
	var out [][]byte
	for _, id := range slices.Sorted(maps.Keys(ms)) {
		out = append(out, ms[id].Note)
	}
	return out
}

// Marshal concatenates the notes for storage on disk.
func (ms Memories) Marshal() []byte { return bytes.Join(ms.Notes(), nil) }

// ParseMemories reads exactly what Marshal wrote. It does not check signatures again, because the file is
// the machine's own. Errors wrap ErrCheckpoint.
func ParseMemories(b []byte) (Memories, error) {
	if len(b) > maxMemories*MaxNote {
		return nil, fmt.Errorf("%w: the saved checkpoints are too large (%d bytes)", ErrCheckpoint, len(b))
	}
	ms, rest := Memories{}, b
	for len(rest) > 0 {
		n, err := noteLen(rest)
		if err != nil {
			return nil, err
		}
		c, err := PeekCheckpoint(rest[:n])
		if err != nil {
			return nil, err
		}
		ms[c.LogID] = Memory{Checkpoint: c, Note: bytes.Clone(rest[:n])}
		rest = rest[n:]
	}
	if len(ms) > maxMemories || !bytes.Equal(ms.Marshal(), b) {
		return nil, fmt.Errorf("%w: the saved checkpoints are out of order", ErrCheckpoint)
	}
	return ms, nil
}

// noteLen returns the length of the first note in b: text, an empty line, a signature line.
func noteLen(b []byte) (int, error) {
	i := bytes.Index(b, []byte("\n\n"))
	if i < 0 {
		return 0, fmt.Errorf("%w: a saved checkpoint is truncated", ErrCheckpoint)
	}
	j := bytes.IndexByte(b[i+2:], '\n')
	if j < 0 {
		return 0, fmt.Errorf("%w: a saved checkpoint is truncated", ErrCheckpoint)
	}
	return i + 2 + j + 1, nil
}
