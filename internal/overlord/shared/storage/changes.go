package storage

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/seal"
	"dominion/internal/wire/session"
)

// routineActions take nothing away, and most are frequent. Machines witness every other action at once, so a new
// feature is safe from snapshots as soon as it writes an audit record.
var routineActions = []string{
	"order", "delegation", "results", audit.ActionLate, audit.ActionClosed, "schedule.run", "schedule.results",
	actionNoTurn, "request", "request.approved", "denied", "conflict", "vetoed",
	"enrolled", "renewed", "login", "cert.adopt", "token.create", "operator.add",
	ActionRetire, actionRelease, // Each is done again, or a successor's certificate shows it.
	"revocations", // The signed list is its own proof.
	"node.power", "node.power.result", "cluster.sync", "cluster.raise", "cluster.export", "cluster.key.show",
	"map.build", "overlord.backup", audit.ActionDropped, audit.ActionPrunedJobs, audit.ActionPrunedRecords,
	audit.ActionRestored, "recovery", "recovery.amended", "restore.confirmed", "restore.kept", "restore.withdrawn",
	"restore.lost", "restore.resumed",
}

// The actions of the records about the policy. The detail of a change is the digest of the new text.
const (
	ActionPolicyChanged = "policy.changed"
	ActionPolicyRemoved = "policy.removed"
	ActionCopy          = "parent.copy" // A site has stored other restrictions from above.
)

// needsWitness reports whether a record may take something away. No machine or stranger can cause such a record.
func needsWitness(r *auditpb.Record) bool {
	role, _, _ := strings.Cut(r.Actor, "/")
	return role != "minion" && role != "node" && role != "address" && !slices.Contains(routineActions, r.Action)
}

const (
	changePurpose = "witnessed change" // changePurpose is the text that notes are sealed for.
	maxChangeText = 200                // maxChangeText limits the bytes of each text in a note.
)

// Change describes a record that machines witness.
type Change struct {
	Index   int64  `json:"index"`
	Hash    []byte `json:"hash"`
	TimeMs  int64  `json:"time_ms"`
	Actor   string `json:"actor"`
	Action  string `json:"action"`
	Subject string `json:"subject"`
	// Detail is only in the changes that a recovery makes again, because others may have to be redacted.
	Detail string `json:"detail,omitempty"`
}

// Kind returns the action under which machines count the note of a change.
func (c Change) Kind() string {
	if strings.HasPrefix(c.Actor, "token/") {
		return session.ActionOfTokens
	}
	return c.Action
}

// Changes has the latest changes of this process.
type Changes struct {
	key   seal.Key
	count atomic.Uint64
	added chan struct{} // added has room for one signal.

	// ForAll counts the changes that every machine must see soon. For labels and groups the witnesses suffice.
	ForAll atomic.Uint64

	mu    sync.Mutex
	notes []session.SealedChange
}

// Count grows with each change, after its commit and before its transaction returns.
func (c *Changes) Count() uint64 { return c.count.Load() }

// Added returns a channel, for one receiver, that tells when Count has grown.
func (c *Changes) Added() <-chan struct{} { return c.added }

// ListNotes returns the notes for machines to keep, oldest first.
func (c *Changes) ListNotes() []session.SealedChange {
	c.mu.Lock()
	defer c.mu.Unlock()
	return session.LimitChanges(c.notes)
}

// OpenNote reads a note that a machine has returned. It fails unless this overlord has sealed it.
func (c *Changes) OpenNote(note session.SealedChange) (change Change, err error) {
	plain, err := c.key.Open([]byte(changePurpose), note.Sealed)
	if err == nil {
		err = json.Unmarshal(plain, &change)
	}
	return change, err
}

func (c *Changes) addRecord(a store.Appended) {
	r := a.Record
	if !needsWitness(r) {
		return
	}

	hash := audit.LeafHash(a.Leaf)
	change := Change{
		Index: a.Index, Hash: hash[:], TimeMs: r.TimeMs, Action: r.Action,
		Actor: truncate.Line(r.Actor, maxChangeText), Subject: truncate.Marked(r.Subject, maxChangeText),
	}
	isRedone := r.Action == "rules.set" || r.Action == ActionPolicyChanged || strings.HasPrefix(r.Action, "maintenance.")
	if change.Subject == r.Subject && isRedone {
		change.Detail = truncate.Bytes(r.Detail, maxChangeText)
	}
	plain, _ := json.Marshal(change) // Its fields cannot fail.

	c.mu.Lock()
	defer c.mu.Unlock()
	sealed := c.key.Seal([]byte(changePurpose), plain)
	c.notes = append(c.notes, session.SealedChange{Action: change.Kind(), Sealed: sealed})
	if len(c.notes) > 2*session.MaxChanges {
		c.notes = session.LimitChanges(c.notes)
	}
	c.count.Add(1)
	if !strings.HasPrefix(r.Action, "labels.") && !strings.HasPrefix(r.Action, "groups.") && r.Action != ActionCopy {
		c.ForAll.Add(1)
	}
	await.Notify(c.added)
}

// HasLost reports whether the audit log lacks the record of a change, and no earlier recovery explains that.
func (k *Storage) HasLost(ctx context.Context, c Change) (bool, error) {
	if k.Restore().EndedAfter(time.UnixMilli(c.TimeMs)) {
		return false, nil
	}

	row, err := k.DB.Record(ctx, c.Index)
	if errors.Is(err, store.ErrNotFound) {
		return c.Index >= k.LogSize(), nil // An earlier record was pruned.
	}
	return err == nil && !slices.Equal(row.Hash[:], c.Hash), err
}
