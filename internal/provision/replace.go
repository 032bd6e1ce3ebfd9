package provision

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/truncate"
)

// Replace moves a node to other hardware. which is the node's name or one of its MAC addresses. by is another
// node, which is then deleted, or a list of MAC addresses. A node that was installed to its old disk is
// provisioned again. Codes: Invalid, NotFound, Conflict.
func (s *Service) Replace(ctx context.Context, actor, which, by string) (n Node, err error) {
	var gone string
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
		before, err := findNode(tx, which)
		if err != nil {
			return err
		}
		n = before
		if gone, err = takeHardware(tx, &n, by); err != nil {
			return err
		}
		if !slices.ContainsFunc(before.MACs(), n.HasMAC) { // with a card in common, it is the same machine
			if !n.Installed.IsZero() && n.Boot == BootLocal {
				if err := armNode(tx, &n, true); err != nil {
					return err
				}
			}
			n.Installed = time.Time{}
		}
		n.Claim, n.ClaimAt, n.Failures, n.FailureReason = netip.Addr{}, time.Time{}, 0, ""
		if n.held() {
			n.Approved, n.ApprovedBy = s.cfg.Now(), actor
		}
		if err := endBoot(tx, n.Name); err != nil {
			return err
		}
		if err := save(tx, &before, &n); err != nil {
			return err
		}
		return tx.Audit(&auditpb.Record{
			TimeMs: s.cfg.Now().UnixMilli(), Actor: actor, Action: "node.replace", Subject: n.Name,
			Detail: fmt.Sprintf("%s by %s (%s)", strings.Join(before.MACs(), ","), strings.Join(n.MACs(), ","), truncate.Bytes(by, 260)),
		})
	})
	if err == nil {
		s.progress.forget(n.Name, gone)
	}
	return n, err
}

// findNode returns the node with a name or a MAC address. The name wins, since it may look like an address.
func findNode(v View, which string) (n Node, err error) {
	name, nameErr := input.Name(which)
	hw, hwErr := ParseHWAddr(which)
	if nameErr != nil && hwErr != nil {
		return n, call.Errorf(call.Invalid, "%v", nameErr)
	}
	ok := false
	if nameErr == nil {
		n, ok, err = v.Node(name)
	}
	if err == nil && !ok && hwErr == nil {
		n, ok, err = v.NodeOf(hw)
	}
	if err == nil && !ok {
		err = errNoNode(which)
	}
	return n, err
}

// takeHardware gives n the MAC addresses that by lists. If by is a node, n gets its MAC addresses and its BMC,
// and takeHardware deletes that node and returns its name.
func takeHardware(tx Tx, n *Node, by string) (gone string, err error) {
	other, isNode, err := tx.Node(strings.TrimSuffix(input.Lower(by), "."))
	switch {
	case err != nil:
		return "", err
	case !isNode:
		return "", takeMACs(tx, n, by)
	case other.Name == n.Name:
		return "", call.Errorf(call.Invalid, "node %q cannot replace itself", n.Name)
	}
	var g regrouping
	if err := removeNode(tx, &other, &g); err != nil {
		return "", err
	}
	n.setMACs(other.MACs())
	n.BMC = other.BMC
	return other.Name, g.do(tx)
}

func takeMACs(v View, n *Node, list string) error {
	macs, err := ParseMACs(list)
	if err != nil {
		return call.Errorf(call.NotFound, "%.80q is neither a node nor a MAC address", list)
	}
	if !slices.ContainsFunc(macs, func(hw string) bool { return !n.HasMAC(hw) }) {
		return call.Errorf(call.Conflict, "node %q already has the MAC address %s", n.Name, macs[0])
	}
	for _, hw := range macs {
		other, ok, err := v.NodeOf(hw)
		if err != nil {
			return err
		}
		if ok && other.Name != n.Name {
			return call.Errorf(call.Conflict, "%s belongs to node %q; to take its hardware, run: dominion node replace %s %s", hw, other.Name, n.Name, other.Name)
		}
	}
	n.setMACs(macs)
	return nil
}
