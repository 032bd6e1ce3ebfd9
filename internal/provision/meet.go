package provision

import (
	"fmt"
	"net/netip"
	"slices"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// registerNode registers an unknown machine as a node. Without room the code is Busy. The node gets the
// name that it asks for if that name is free and no rule approves it, so an operator will see it.
func (s *Service) registerNode(tx Tx, hwaddr string, from netip.Addr, wish string) error {
	now := s.cfg.Now()
	n := Node{
		HWAddr: hwaddr, Enabled: true, Boot: BootProvision, Created: now, Source: from, Addr: from, Contact: now,
	}
	needsOperator, err := tx.NeedsOperator(hwaddr)
	if err != nil {
		return err
	}
	isCovered := slices.ContainsFunc(s.approve.Load().rules, func(r Rule) bool { return r.covers(hwaddr, from) })
	if isCovered && !needsOperator {
		n.Approved, n.ApprovedBy = now, "rule"
	}
	if err := s.ensureRoom(tx, n); err != nil {
		return err
	}
	if n.held() {
		n.Name, err = wished(tx, wish)
	}
	if err == nil && n.Name == "" {
		n.Name, err = s.cfg.Names.next(tx)
	}
	if err != nil {
		return err
	}
	if err := tx.PutNode(n); err != nil {
		return err
	}
	how := "held for approval"
	if !n.held() {
		how = "approved by rule"
	}
	s.cfg.Log.Info("new node", "node", n.Name, "hwaddr", hwaddr, "from", from.String(), "how", how)
	return tx.Audit(&auditpb.Record{
		TimeMs: now.UnixMilli(), Actor: "address/" + from.String(), Action: "node.create", Subject: n.Name, Detail: hwaddr + "; " + how,
	})
}

// wished returns the name that a machine asks for, or "" if it is invalid or taken.
func wished(tx Tx, wish string) (string, error) {
	name, err := call.ParseName(wish)
	if err != nil {
		return "", nil //nolint:nilerr // it gets another
	}
	if _, is, err := tx.Node(name); err != nil || is {
		return "", err
	}
	if taken, err := tx.Taken(name); err != nil || taken {
		return "", err
	}
	return name, nil
}

// forget deletes held nodes that have been silent for long. It removes them only from their primary
// groups, since other groups may list these names for machines that are still expected.
func (s *Service) forget(tx Tx, stale []string) error {
	var g regrouping
	for _, name := range stale {
		n, _, err := tx.Node(name)
		if err != nil {
			return err
		}
		g.move(&n, "")
		if err := deleteNode(tx, &n); err != nil {
			return err
		}
	}
	if err := g.do(tx); err != nil || len(stale) == 0 {
		return err
	}
	slices.Sort(stale)
	return tx.Audit(&auditpb.Record{
		TimeMs: s.cfg.Now().UnixMilli(), Actor: "overlord", Action: "node.delete", Subject: truncate.Bytes(target.Fold(stale), 1000),
		Detail: fmt.Sprintf("held, and not heard of for %s", HeldFor),
	})
}

// ensureRoom checks the limits for a new node. At a limit for held nodes it first deletes the stale ones.
func (s *Service) ensureRoom(tx Tx, n Node) error {
	count, err := tx.Count()
	if err != nil {
		return err
	}
	if count >= MaxNodes {
		return errTooManyNodes()
	}
	if !n.held() {
		return nil
	}
	all, ofSource, err := tx.Held(n.Source)
	if err != nil {
		return err
	}
	if all >= MaxHeld || ofSource >= MaxHeldSource {
		stale, err := tx.Stale(s.cfg.Now().Add(-HeldFor))
		if err != nil {
			return err
		}
		if err := s.forget(tx, stale); err != nil {
			return err
		}
		if all, ofSource, err = tx.Held(n.Source); err != nil {
			return err
		}
	}
	if all >= MaxHeld {
		return call.Errorf(call.Busy, "%d nodes wait for approval already", all)
	}
	if ofSource >= MaxHeldSource {
		return call.Errorf(call.Busy, "%d nodes from %s wait for approval already", ofSource, n.Source)
	}
	return nil
}

func errTooManyNodes() error {
	return call.Errorf(call.Busy, "an overlord supports at most %d nodes; remove some, or move them to a "+
		"sub-overlord", MaxNodes)
}
