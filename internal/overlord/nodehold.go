package overlord

import (
	"errors"
	"time"

	"dominion/internal/pki"
	"dominion/internal/store"
)

// metaHeld and a MAC address mark a node that lost its approval by a revocation. The mark outlives
// the node, or deleting the node would let a rule approve it again.
const metaHeld = "held/"

// Approvals implements enrol.NodeTx.
func (t enrolTx) Approvals(id pki.Identity) (names []string, err error) {
	switch id.Role {
	case pki.Minion:
		n, ok, err := provView{t.ctx, t.tx}.Node(id.Name)
		if ok && !n.Approved.IsZero() {
			names = []string{n.Name}
		}
		return names, err
	case pki.Operator:
		return t.tx.UnusedApprovals(t.ctx, id.String())
	}
	return nil, nil
}

// HoldNode implements enrol.NodeTx.
func (t enrolTx) HoldNode(name string) error {
	n, err := t.tx.Node(t.ctx, name)
	if err != nil {
		return err
	}
	n.Approved, n.ApprovedBy = time.Time{}, ""
	if err := t.tx.SaveNode(t.ctx, n); err != nil {
		return err
	}
	if err := t.tx.SetMeta(t.ctx, metaHeld+n.HWAddr, name); err != nil {
		return err
	}
	return provTx{provView: provView{t.ctx, t.tx}, tx: t.tx}.DeleteNonce(name)
}

// Revoked implements provision.RoomTx.
func (t provTx) Revoked(hwaddr string) (bool, error) {
	_, err := t.tx.Meta(t.ctx, metaHeld+hwaddr)
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
