package provision

import (
	"dominion/call"
	"dominion/internal/text/errkind"
	"dominion/internal/text/phrase"
)

// DecideBoot returns what a node does at its next network boot, by any protocol. An enrolled machine is provisioned
// only if somebody has asked for that since it enrolled, or if it enrolled after the node's own provisioning.
func (n *Node) DecideBoot() Boot {
	if !n.DependsOnKey() {
		return n.Boot
	}
	isEnrolled := n.Key != ""
	if isEnrolled && n.Key != n.AskedKey {
		return BootLocal
	}
	return BootProvision
}

// DependsOnKey reports whether DecideBoot reads n.Key.
func (n *Node) DependsOnKey() bool { return n.Boot == BootProvision && !n.WasProvisioned }

// armNode sets a node to be provisioned. With isAsked, that also holds for the machine that is enrolled under its
// name now. Otherwise the node of such a machine is set to boot from its disk.
func armNode(tx Tx, n *Node, isAsked bool) (err error) {
	if n.Key, err = tx.EnrolledKey(n.Name); err != nil {
		return err
	}
	if isAsked {
		n.AskedKey = n.Key
	}
	n.Boot = BootProvision
	n.Boot = n.DecideBoot()
	return nil
}

// armsMachine reports whether a change lets an enrolled machine be provisioned that would not have been before.
func armsMachine(before, n *Node) bool {
	return n.Key != "" && n.DecideBoot() == BootProvision && before.DecideBoot() != BootProvision
}

// checkConfirmed refuses to arm several enrolled machines, unless the operator has confirmed their number, or that of
// all nodes in the request. Code: Invalid.
func checkConfirmed(armed []string, nodes, confirmed int) error {
	isConfirmed := confirmed == len(armed) || confirmed == nodes
	if len(armed) < 2 || isConfirmed {
		return nil
	}
	names := phrase.FoldedNames(armed)
	err := call.Errorf(call.Invalid, "%d enrolled machines would be provisioned at their next network boot, which "+
		"may overwrite their disks: %s; confirm the number with --yes-count %[1]d; nothing was changed",
		len(armed), names)
	return errkind.MarkAbout(err, errkind.Unconfirmed, names)
}
