package storage

import (
	"context"
	"time"

	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/pki"
)

// MetaHeld holds the name of a node whose approval a revocation withdrew, by MAC address. The mark outlives the node;
// otherwise deleting the node would let a rule approve it again.
var MetaHeld = meta.NewFamily[string]("held/", meta.Text, meta.Fail)

// MetaBooted holds the capsule that each node has booted, by its name.
var MetaBooted = meta.NewFamily[provision.Booted]("booted/", meta.JSON, meta.Warn)

// Approvals implements enrol.NodeTx.
func (t EnrolTx) Approvals(id pki.Identity) (names []string, err error) {
	switch id.Role {
	case pki.Minion:
		n, ok, err := Found(t.Tx.Node(t.Ctx, id.Name))
		if ok && !n.Approved.IsZero() {
			names = []string{n.Name}
		}
		return names, err
	case pki.Operator:
		return t.Tx.UnusedApprovals(t.Ctx, id.String())
	}
	return nil, nil
}

// HoldNode implements enrol.NodeTx.
func (t EnrolTx) HoldNode(name string) error {
	n, err := t.Tx.Node(t.Ctx, name)
	if err != nil {
		return err
	}
	n.Approved, n.ApprovedBy = time.Time{}, ""
	if err := t.Tx.SaveNode(t.Ctx, n); err != nil {
		return err
	}
	for _, hw := range n.MACs() {
		if err := MetaHeld.At(hw).Set(t.Ctx, t.Tx, name); err != nil {
			return err
		}
	}
	return EndBoot(t.Ctx, t.Tx, name)
}

// EndBoot deletes the nonce of a node, and its join token unless that was used.
func EndBoot(ctx context.Context, tx *store.Tx, node string) error {
	n, ok, err := Found(tx.NonceOf(ctx, node))
	if err != nil || !ok {
		return err
	}
	if n.Token != "" && n.Used.IsZero() {
		if err := tx.DeleteToken(ctx, n.Token); err != nil {
			return err
		}
	}
	return tx.DeleteNonce(ctx, node)
}
