package provision

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"dominion/api/auditpb"
)

// BootScript holds the values for the iPXE script that a node boots with.
type BootScript struct {
	Boot   Boot
	Node   string // empty if the client may not know it, with BootHold
	HWAddr string
	Why    string // with BootHold: the reason to display
	// The rest is for BootProvision.
	VNFS   string // empty: none
	Nonce  string
	Args   string // the kernel arguments of the overlord and of the capsule
	Pin    string
	Server string // host:port of provision/1
	Files  string // host:port of /boot/

	KernelSum, InitramfsSum string // SHA-256 in hex; empty: not known
}

// The reasons that a held machine displays. Its MAC address follows the commands, since a stranger must not
// learn the name of a node.
const (
	holdNoRoom   = "the overlord is not accepting new nodes at the moment"
	holdApproval = "waiting for approval. Run: dominion node approve "
	holdClaimed  = "this node is booting from another IP address, or did before. If this is the right machine, run: dominion node approve "
	holdTooSoon  = "this node started another boot a moment ago, and will continue automatically"
	holdOrLocal  = " (or boot=local, if it is installed)"
)

// boot is GET /boot/ipxe?mac=….
func (s *Service) boot(w http.ResponseWriter, r *http.Request) error {
	hwaddr, err := ParseHWAddr(r.URL.Query().Get("mac"))
	if err != nil {
		return invalid(err)
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	leave, err := s.enter("") // the client is unauthenticated, so it must not use up the node's slots
	if err != nil {
		return err
	}
	defer leave()
	b, err := s.Claim(r.Context(), hwaddr, from)
	if err != nil {
		return err
	}
	if b.Boot == BootProvision {
		s.addKernel(r.Context(), &b, from)
	}
	b.Pin = s.cfg.Pin
	b.Server, b.Files = s.cfg.At(reached(r))
	text := s.cfg.IPXE(b)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(text) // the client is gone
	return nil
}

// begin gives a node a new nonce, replacing the old one.
func (s *Service) begin(tx Tx, n Node, hwaddr string, from netip.Addr) (string, error) {
	cards := []string{hwaddr}
	if old, had, err := tx.NonceOf(n.Name); err != nil {
		return "", err
	} else if had && s.justBegan(&old) {
		cards = append(cards, old.Cards...)
	}
	if err := endBoot(tx, n.Name); err != nil {
		return "", err
	}
	var b [nonceLen / 2]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	text, now := hex.EncodeToString(b[:]), s.cfg.Now()
	nonce := Nonce{Node: n.Name, Hash: sha256.Sum256([]byte(text)), Source: from, Created: now, Expires: now.Add(NonceLife), Cards: cards, Failures: n.Failures}
	if err := tx.PutNonce(nonce); err != nil {
		return "", err
	}
	if err := tx.UpdateBooted(n.Name, func(b *Booted) { b.Kernel = n.VNFS }); err != nil {
		return "", err
	}
	n.Addr, n.Contact = from, now
	if err := tx.PutNode(n); err != nil {
		return "", err
	}
	return text, tx.Audit(&auditpb.Record{
		TimeMs: now.UnixMilli(), Actor: "address/" + from.String(), Action: "node.boot", Subject: n.Name,
		Detail: fmt.Sprintf("%s boots from %s; its nonce is good until %s", hwaddr, from, nonce.Expires.UTC().Format(time.RFC3339)),
	})
}

// recordContact records the contact of a refused node, at most every contactEvery from one address.
func (s *Service) recordContact(tx Tx, n Node, from netip.Addr) error {
	now := s.cfg.Now()
	if n.Addr == from && now.Sub(n.Contact).Abs() < contactEvery {
		return nil
	}
	n.Addr, n.Contact = from, now
	return tx.PutNode(n)
}
