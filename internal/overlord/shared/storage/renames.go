package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/policy"
)

// metaRename holds the renames, by job.
var metaRename = meta.NewFamily[Rename]("rename/", meta.JSON, meta.Fail)

// RenameStage says how far a rename has come.
type RenameStage string

// The stages of a rename.
const (
	RenameAllowed RenameStage = "allowed" // A sub-overlord carries it out.
	RenameGranted RenameStage = "granted" // Both names have a certificate.
	RenameCarried RenameStage = "carried" // The machine has connected under its new name, which has the history now.
	RenameDone    RenameStage = "done"    // The old name is removed.
	RenameDropped RenameStage = "dropped" // The new name was taken back.
)

// Rename is the record of one order that renames a machine.
type Rename struct {
	Job      string      `json:"job"`
	Operator string      `json:"operator"`
	Old      string      `json:"old"`
	New      string      `json:"new"`
	Stage    RenameStage `json:"stage"`
	At       time.Time   `json:"at"`                // It has reached the stage then.
	Peer     string      `json:"peer"`              // It is the machine itself, or the sub-overlord that leads to it.
	Above    bool        `json:"above,omitempty"`   // The parent has sent the order.
	OldKey   string      `json:"old_key,omitempty"` // The two fingerprints are known only for an own machine.
	NewKey   string      `json:"new_key,omitempty"`
}

// Renames returns all renames, the oldest first. The caller must not change the list.
func (k *Storage) Renames() []Rename { return *k.renames.Load() }

func (k *Storage) loadRenames(ctx context.Context) error {
	all, err := metaRename.All(ctx, k.DB)
	slices.SortFunc(all, func(a, b Rename) int { return a.At.Compare(b.At) })
	k.renames.Store(&all)
	return err
}

// AdvanceRename stores a rename with its next stage. For RenameCarried it also moves the node and the inventory. Only
// one goroutine may call it at a time.
func (k *Storage) AdvanceRename(ctx context.Context, r Rename, stage RenameStage) error {
	r.Stage, r.At = stage, time.Now()
	ctx = context.WithoutCancel(ctx) // The cache must learn the outcome.
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		if stage == RenameCarried {
			if err := carryHistory(ctx, tx, r); err != nil {
				return err
			}
		}
		return metaRename.At(r.Job).Set(ctx, tx, r)
	})
	if err == nil {
		others := slices.DeleteFunc(slices.Clone(k.Renames()), func(other Rename) bool { return other.Job == r.Job })
		k.renames.Store(new(append(others, r)))
	}
	return err
}

func carryHistory(ctx context.Context, tx *store.Tx, r Rename) error {
	detail := fmt.Sprintf("%s is now %s, by job %s", r.Old, r.New, r.Job)
	err := auditMachines(tx, "operator/"+r.Operator, "renamed", []string{r.Old, r.New}, detail)
	if err != nil || r.OldKey == "" {
		return err
	}
	node, isNode, err := Found(tx.Node(ctx, r.Old))
	if isNode {
		node.Name = r.New
		err = errors.Join(tx.DeleteNode(ctx, r.Old), tx.SaveNode(ctx, node))
	}
	return errors.Join(err, tx.RenameInventory(ctx, r.Old, r.New))
}

// AwaitsRename reports whether a machine has a new name that its history has not followed yet.
func (k *Storage) AwaitsRename(name string) bool {
	return slices.ContainsFunc(k.Renames(), func(r Rename) bool { return r.Stage == RenameGranted && r.New == name })
}

// FormerNames returns the earlier names of the wanted machines, each with the time at which it ended.
func (k *Storage) FormerNames(wanted func(name string) bool) map[string]time.Time {
	until := make(map[string]time.Time)
	for _, r := range slices.Backward(k.Renames()) {
		happened := r.Stage == RenameCarried || r.Stage == RenameDone
		if happened && until[r.Old].IsZero() && (!until[r.New].IsZero() || wanted(r.New)) {
			until[r.Old] = r.At
		}
	}
	return until
}

// SplitPast is View.Split for something that happened at a time. A machine's former name counts until its rename.
func (k *Storage) SplitPast(v *policy.View, r policy.Reading, names []string, at time.Time) (seen, hidden []string) {
	if seen, hidden = v.Split(r, names); hidden == nil {
		return seen, nil
	}
	for name, until := range k.FormerNames(func(name string) bool { return v.Has(r, name) }) {
		if i := slices.Index(hidden, name); i >= 0 && !at.After(until) {
			seen, hidden = append(seen, name), slices.Delete(hidden, i, i+1)
		}
	}
	slices.Sort(seen)
	return seen, hidden
}
