package provision

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/provision/wire"
)

// step is the change that a claim on a node requires.
type step int

const (
	stepNone   step = iota
	stepMeet        // register an unknown machine
	stepHeard       // record the contact of a refused node
	stepSecond      // another machine boots as this node, or did when it was claimed
	stepBegin       // issue a nonce, unless the node's last boot stops it
)

// decideBoot decides the answer for a machine that boots from an address, and the step that it requires. It
// writes nothing.
func (s *Service) decideBoot(v View, hwaddr string, from netip.Addr) (n Node, out BootScript, what step, err error) {
	out, now := BootScript{Boot: BootHold, HWAddr: hwaddr, Why: holdNoRoom}, s.cfg.Now()
	n, ok, err := v.NodeOf(hwaddr)
	if err != nil || !ok {
		return n, out, stepMeet, err
	}
	if mode := n.DecideBoot(); n.held() || mode != BootProvision || n.Stopped() {
		switch {
		case n.held():
			out.Why = holdApproval + hwaddr
		case n.Stopped():
			out.Node, out.Why = n.Name, n.whyStopped()
		default:
			out.Boot, out.Node = mode, n.Name
			out.Why = "set to hold. To provision it, run: dominion node set " + n.Name + " boot=provision" + holdOrLocal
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
		out.Why = holdClaimed + hwaddr
		if n.Claim != from || now.Sub(n.ClaimAt).Abs() >= contactEvery {
			what = stepSecond
		}
	case had && s.justBegan(&old) && (len(old.Cards) == 0 || slices.Contains(old.Cards, hwaddr)):
		out.Why = holdTooSoon
	default:
		out.Boot, out.Node, out.VNFS, out.Why = BootProvision, n.Name, n.VNFS, ""
		what = stepBegin
	}
	return n, out, what, err
}

// justBegan reports whether a boot is too young for another one by the same network card.
func (s *Service) justBegan(boot *Nonce) bool {
	return s.cfg.Now().Sub(boot.Created).Abs() < nonceEvery
}

// isSecondClaim reports whether another address than from boots as the node, or did when it was claimed. It also
// returns the node's nonce.
func (s *Service) isSecondClaim(v View, n Node, from netip.Addr) (second bool, old Nonce, had bool, err error) {
	old, had, err = v.NonceOf(n.Name)
	running := old.open(s.cfg.Now()) && old.Outcome != wire.Failed // after a failure, another card may try
	second = from == n.Claim || had && old.Source != from && (running || n.Claim.IsValid())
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
		s.cfg.Log.Warn("too many new nodes at once; this node was told to retry", "hwaddr", hwaddr, "from",
			from.String())
		return out, nil
	}
	var n Node
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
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
			return s.beginOrStop(tx, &n, &out, from)
		}
		return nil
	})
	switch {
	case err == nil && what == stepBegin && n.Stopped():
		s.progress.end(&n, wire.Failed)
	case err == nil && what == stepBegin:
		s.progress.begin(n.Name, from, StageFirmware)
	case err == nil && what == stepSecond:
		s.cfg.Log.Warn("a second IP address is trying to boot as the same node", "hwaddr", hwaddr, "from",
			from.String())
		s.claimed(ctx, hwaddr, from)
	case call.CodeOf(err) == call.Busy:
		s.cfg.Log.Warn("cannot accept a new node", "hwaddr", hwaddr, "from", from.String(), "error", err)
		s.record(ctx, s.meter, &auditpb.Record{Actor: "address/" + from.String(), Action: "denied", Subject: hwaddr, Detail: "node.create: " + call.DetailOf(err)})
		return BootScript{Boot: BootHold, HWAddr: hwaddr, Why: holdNoRoom}, nil
	}
	return out, err
}

// beginOrStop settles a node's last boot. It then adds a nonce to out, or turns out into the answer for a stopped
// node.
func (s *Service) beginOrStop(tx Tx, n *Node, out *BootScript, from netip.Addr) (err error) {
	if err := s.settleLast(tx, n); err != nil {
		return err
	}
	if n.Stopped() {
		out.Boot, out.VNFS, out.Why = BootHold, "", n.whyStopped()
		return nil
	}
	out.Nonce, err = s.begin(tx, *n, out.HWAddr, from)
	return err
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
		s.cfg.Log.Error("cannot look up the node that a second IP address claimed", "error", err)
	}
	s.record(ctx, s.meter, rec)
}
