package provision

import (
	"context"
	"fmt"
	"net/netip"

	"dominion/api/auditpb"
	"dominion/call"
)

// step is the change that a claim on a node requires.
type step int

const (
	stepNone   step = iota
	stepMeet        // register an unknown machine
	stepHeard       // record the contact of a refused node
	stepSecond      // another machine boots as this node, or did when it was claimed
	stepBegin       // issue a nonce
)

// decideBoot decides the answer for a machine that boots from an address, and the step that it requires. It
// writes nothing.
func (s *Service) decideBoot(v View, hwaddr string, from netip.Addr) (n Node, out BootScript, what step, err error) {
	out, now := BootScript{Boot: BootHold, HWAddr: hwaddr, Why: holdAll}, s.cfg.Now()
	n, ok, err := v.NodeOf(hwaddr)
	if err != nil || !ok {
		return n, out, stepMeet, err
	}
	if n.held() || n.Boot != BootProvision {
		if !n.held() {
			out.Boot, out.Node, out.Why = n.Boot, n.Name, "set to hold"
		}
		if n.Addr != from || now.Sub(n.Contact).Abs() >= contactEvery {
			what = stepHeard
		}
		return n, out, what, nil
	}
	second, old, had, err := s.isSecondClaim(v, n, from)
	switch {
	case err != nil:
	case second:
		if n.Claim != from || now.Sub(n.ClaimAt).Abs() >= contactEvery {
			what = stepSecond
		}
	case had && now.Sub(old.Created).Abs() < nonceEvery:
	default:
		out.Boot, out.Node, out.VNFS, out.Why = BootProvision, n.Name, n.VNFS, ""
		what = stepBegin
	}
	return n, out, what, err
}

// isSecondClaim reports whether another address than from boots as the node, or did when it was claimed. It also
// returns the node's nonce.
func (s *Service) isSecondClaim(v View, n Node, from netip.Addr) (second bool, old Nonce, had bool, err error) {
	old, had, err = v.NonceOf(n.Name)
	second = from == n.Claim || had && old.Source != from && (old.open(s.cfg.Now()) || n.Claim.IsValid())
	return second && err == nil, old, had, err
}

// Claim decides how a machine boots from an address, and begins the boot if it is allowed. The nonce in
// the answer is then the node's only one. Anybody can ask, so a claim that changes nothing does not occupy
// the store's single writer.
func (s *Service) Claim(ctx context.Context, hwaddr string, from netip.Addr) (out BootScript, err error) {
	var what step
	err = s.cfg.Store.View(ctx, func(v View) error {
		_, out, what, err = s.decideBoot(v, hwaddr, from)
		return err
	})
	if err != nil || what == stepNone {
		return out, err
	}
	if what == stepMeet && !s.meets.AllowN(s.cfg.Now(), 1) {
		s.cfg.Log.Warn("too many new nodes at once; it is told to ask again", "hwaddr", hwaddr, "from", from.String())
		return out, nil
	}
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
		var n Node
		if n, out, what, err = s.decideBoot(tx, hwaddr, from); err == nil && what == stepMeet {
			if err = s.registerNode(tx, hwaddr, from, ""); err == nil {
				n, out, what, err = s.decideBoot(tx, hwaddr, from)
			}
		}
		if err != nil {
			return err
		}
		switch what {
		case stepHeard:
			return s.recordContact(tx, n, from)
		case stepSecond:
			n.Claim, n.ClaimAt = from, s.cfg.Now()
			return tx.PutNode(n)
		case stepBegin:
			out.Nonce, err = s.begin(tx, n, from)
			return err
		}
		return nil
	})
	switch {
	case err == nil && what == stepSecond:
		s.cfg.Log.Warn("second claim on a node", "hwaddr", hwaddr, "from", from.String())
		s.claimed(ctx, hwaddr, from)
	case call.CodeOf(err) == call.Busy:
		s.cfg.Log.Warn("no room for a new node", "hwaddr", hwaddr, "from", from.String(), "error", err)
		s.record(ctx, s.meter, &auditpb.Record{Actor: "address/" + from.String(), Action: "denied", Subject: hwaddr, Detail: "node.create: " + call.DetailOf(err)})
		return BootScript{Boot: BootHold, HWAddr: hwaddr, Why: holdAll}, nil
	}
	return out, err
}

// claimed records a second claim in the audit log.
func (s *Service) claimed(ctx context.Context, hwaddr string, from netip.Addr) {
	rec := &auditpb.Record{Actor: "address/" + from.String(), Action: "node.claim", Subject: hwaddr, Detail: from.String() + " wants to boot as a node that is claimed; held"}
	err := s.cfg.Store.View(ctx, func(v View) error {
		n, ok, err := v.NodeOf(hwaddr)
		if err != nil || !ok {
			return err
		}
		rec.Subject = n.Name
		if old, ok, err := v.NonceOf(n.Name); err == nil && ok {
			rec.Detail = fmt.Sprintf("%s wants to boot as the node that booted from %s; held", from, old.Source)
		}
		return nil
	})
	if err != nil {
		s.cfg.Log.Error("look up the node that was claimed", "error", err)
	}
	s.record(ctx, s.meter, rec)
}
