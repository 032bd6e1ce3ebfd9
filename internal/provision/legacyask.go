package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/provision/mac"
	"dominion/internal/provision/nodescript"
	"dominion/internal/text/truncate"
)

// Legacy configures the service for nodes that speak the old protocol.
type Legacy struct {
	Rules nodescript.Rules // the same as the Assembler's
	// Prefix is VNFSPREFIX, which the scripts of Perceus put before the paths of their URLs.
	Prefix string
	// Neighbour looks up the MAC address of a local IP address in the ARP table.
	Neighbour func(addr netip.Addr) (hwaddr string, ok bool)
	// Enrolled reports whether a machine of this name is enrolled.
	Enrolled func(name string) bool
}

// legacyAsk is a request of the old protocol with its sender.
type legacyAsk struct {
	LegacyRequest
	from   netip.Addr
	hwaddr string
	note   string // for the audit log
}

// legacyAsker finds the MAC address of a request: its nodeid, or else the sender's ARP entry.
func (s *Service) legacyAsker(v View, req LegacyRequest, from netip.Addr) (a legacyAsk, err error) {
	a = legacyAsk{LegacyRequest: req, from: from}
	arp, _ := s.cfg.Legacy.Neighbour(from)
	if arp, err = ParseHWAddr(arp); err != nil {
		arp = ""
	}
	id, said := req.value("nodeid")
	if !said && arp == "" {
		return a, denied("", "it names no nodeid, and ARP does not know "+from.String())
	}
	if !said {
		a.hwaddr = arp
		return a, nil
	}
	if a.hwaddr, err = s.legacyID(v, id, req.State == StateInit); err != nil && req.State == StateInit {
		return a, &Refusal{Refusal: refusalOf(http.StatusBadRequest, "the node ID is not a valid MAC address"), why: err.Error(), notAdded: true}
	}
	if arp != "" && arp != a.hwaddr {
		a.note = ", ARP says " + arp
	}
	if err != nil {
		err = denied("", err.Error())
	}
	return a, err
}

// legacyID parses a nodeid. In init, like the old daemon, it ignores a prefix 01: on an unknown address.
func (s *Service) legacyID(v View, id string, init bool) (string, error) {
	hwaddr, err := ParseHWAddr(id)
	if err != nil || !strings.HasPrefix(id, "01:") {
		return hwaddr, err
	}
	if !init {
		return "", fmt.Errorf("%w: %.40q has the prefix 01:, which only init takes", mac.ErrAddress, id)
	}
	_, known, err := v.NodeOf(hwaddr)
	if err == nil && known {
		err = fmt.Errorf("%w: %.40q is the MAC address of a known node with 01: before it", mac.ErrAddress, id)
	}
	return hwaddr, err
}

// legacyNode returns the node that asks, and an error if it gets no script. With a step other than
// stepNone, the caller must apply that step before it refuses.
func (s *Service) legacyNode(v View, a legacyAsk) (n Node, what step, err error) {
	n, known, err := v.NodeOf(a.hwaddr)
	switch {
	case err != nil:
		return n, stepNone, err
	case !known:
		if a.State == StateInit {
			what = stepMeet
		}
		return n, what, denied(a.hwaddr, "no node has this MAC address")
	case n.held():
		if a.State == StateInit && (n.Addr != a.from || s.cfg.Now().Sub(n.Contact).Abs() >= contactEvery) {
			what = stepHeard
		}
		return n, what, denied(n.Name, "the node is not approved")
	case !slices.Contains(s.cfg.States, a.State):
		return n, stepNone, s.noState(n, a.State)
	case a.State != StateInit && s.cfg.Legacy.Enrolled(n.Name):
		return n, stepNone, denied(n.Name, "its machine has enrolled, and asks by provision/1")
	case a.State != StateInit:
		return n, stepNone, nil
	case n.DecideBoot() != BootProvision:
		return n, stepNone, denied(n.Name, "the node is not set to provision")
	case n.Stopped():
		return n, stepNone, denied(n.Name, "the node is stopped after failed boots")
	}
	second, _, _, err := s.isSecondClaim(v, n, a.from)
	if err == nil && second {
		if n.Claim != a.from || s.cfg.Now().Sub(n.ClaimAt).Abs() >= contactEvery {
			what = stepSecond
		}
		err = denied(n.Name, "somebody else boots as this node, or did when it was claimed")
	}
	return n, what, err
}

// legacyAsks is legacyNode, but also applies the step: it records a new machine, a contact or a second
// claim.
func (s *Service) legacyAsks(ctx context.Context, req LegacyRequest, from netip.Addr) (a legacyAsk, n Node, err error) {
	var what step
	verr := s.cfg.Store.View(ctx, func(v View) error {
		if a, err = s.legacyAsker(v, req, from); err == nil {
			n, what, err = s.legacyNode(v, a)
		}
		return nil
	})
	if verr != nil || what == stepNone {
		return a, n, errors.Join(verr, err)
	}
	if what == stepMeet && !s.meets.AllowN(s.cfg.Now(), 1) {
		return a, n, busy(a.hwaddr, "too many new nodes at once")
	}
	uerr := s.cfg.Store.Update(ctx, func(tx Tx) error {
		if n, what, err = s.legacyNode(tx, a); what == stepMeet {
			name, _ := req.value("nodename")
			if merr := s.registerNode(tx, a.hwaddr, from, name); merr != nil {
				return merr
			}
			n, what, err = s.legacyNode(tx, a)
		}
		switch what {
		case stepHeard:
			return s.recordContact(tx, n, from)
		case stepSecond:
			n.Claim, n.ClaimAt = from, s.cfg.Now()
			return tx.PutNode(n)
		}
		return nil
	})
	switch {
	case call.CodeOf(uerr) == call.Busy:
		f := busy(a.hwaddr, call.DetailOf(uerr))
		f.quiet = false
		return a, n, f
	case uerr != nil:
		return a, n, uerr
	case what == stepSecond:
		s.claimed(ctx, a.hwaddr, from)
	}
	return a, n, err
}

// busy tells a node to ask again later. The audit log does not record it.
func busy(node, why string) *Refusal {
	return &Refusal{Refusal: refusalOf(http.StatusTooManyRequests, "too many requests at once; try again later"), node: node, why: why, quiet: true}
}

// legacyHand records a script for a node before it is sent over the old protocol. In init it begins a boot
// that is tied to the source address as usual, but whose nonce nobody knows.
func (s *Service) legacyHand(ctx context.Context, a legacyAsk, made *nodescript.Script) error {
	var n Node
	err := s.cfg.Store.Update(ctx, func(tx Tx) (err error) {
		if n, _, err = s.legacyNode(tx, a); err != nil {
			return err
		}
		if err := s.mayRecord("legacy/" + n.Name); err != nil { // a separate quota: anybody can use the node's name
			return err
		}
		now := s.cfg.Now()
		if a.State == StateInit {
			if err := s.legacyBoot(tx, n, a.from); err != nil {
				return err
			}
			n.WasProvisioned = true
		}
		n.Addr, n.State, n.Contact, n.Script, n.Failure = a.from, a.State, now, made.SHA256[:], truncate.Bytes(made.Failure, 1000)
		if err := tx.PutNode(n); err != nil {
			return err
		}
		return tx.Audit(&auditpb.Record{
			TimeMs: now.UnixMilli(), Actor: "address/" + a.from.String(), Action: "node.script", Subject: n.Name,
			Detail: scriptDetail(a.State, a.from.String()+" over the old protocol as "+a.hwaddr+a.note, made), Digest: made.SHA256[:],
		})
	})
	if err == nil {
		s.at.put(a.from, n.Name)
	}
	if err == nil && a.State == StateInit {
		s.progress.begin(n.Name, a.from, StageRunning)
	}
	return err
}

// legacyBoot begins a node's boot, unless one is in progress.
func (s *Service) legacyBoot(tx Tx, n Node, from netip.Addr) error {
	now := s.cfg.Now()
	old, had, err := tx.NonceOf(n.Name)
	if err != nil || had && old.open(now) && old.Source == from {
		return err
	}
	if err := endBoot(tx, n.Name); err != nil {
		return err
	}
	nonce := Nonce{Node: n.Name, Source: from, Created: now, Expires: now.Add(NonceLife)}
	rand.Read(nonce.Hash[:]) // no known text has this hash
	return tx.PutNonce(nonce)
}
