package provision

import (
	"dominion/api/auditpb"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// ListMaybeInstalled returns the names of the nodes that a restored store would provision, although they may have been
// installed after its backup. Only a boot that has finished without an installation shows that a node is diskless.
func ListMaybeInstalled(v View) (names []string, _ error) {
	nodes, err := v.Nodes()
	if err != nil {
		return nil, err
	}
	lastBoots, err := v.Nonces()
	if err != nil {
		return nil, err
	}

	isDiskless := make(map[string]bool)
	for _, boot := range lastBoots {
		isDiskless[boot.Node] = boot.Outcome == wire.Finished
	}
	for _, n := range nodes {
		if n.DecideBoot() == BootProvision && !isDiskless[n.Name] {
			names = append(names, n.Name)
		}
	}
	return names, nil
}

// HoldMaybeInstalled sets the nodes of ListMaybeInstalled to BootHold, and returns their names.
func HoldMaybeInstalled(tx Tx, actor string) ([]string, error) {
	names, err := ListMaybeInstalled(tx)
	if err != nil || len(names) == 0 {
		return nil, err
	}

	for _, name := range names {
		before, _, err := tx.Node(name)
		if err != nil {
			return nil, err
		}
		held := before
		held.Boot = BootHold
		if err := save(tx, &before, &held); err != nil {
			return nil, err
		}
	}
	return names, tx.Audit(&auditpb.Record{
		Actor: actor, Action: "node.set", Subject: truncate.Bytes(target.Fold(names), 1000),
		Detail: "boot=hold, after a restore",
	})
}

// HasApprovalRules reports whether the configuration has rules that approve new nodes.
func (s *Service) HasApprovalRules() bool { return len(s.approve.Load().rules) > 0 }
