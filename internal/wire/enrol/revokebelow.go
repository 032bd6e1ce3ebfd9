package enrol

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// replacing aborts a transaction that must replace certificates which only the host of the root's key can
// revoke. No transaction may wait for that host.
type replacing struct{ request pki.RevokeRequest }

// Error implements error.
func (r *replacing) Error() string { return "certificates have to be revoked first" }

func replaceAbove(actor string, certs []Cert) error {
	r := &replacing{pki.RevokeRequest{Reason: pki.Replaced, Actor: actor}}
	for _, c := range certs[:min(len(certs), pki.MaxRevokeCerts)] {
		r.request.Leaves = append(r.request.Leaves, c.DER)
	}
	return r
}

// update runs fn in a transaction. If fn fails with replacing, update has the certificates revoked through
// the parent and calls fn again. The store marks them as replaced by then.
func (r *Registrar) update(ctx context.Context, fn func(tx Tx) error) error {
	err := r.cfg.Store.Update(ctx, fn)
	first, ok := errors.AsType[*replacing](err)
	if !ok {
		return err
	}
	first.request.Overlord = r.cfg.Overlord
	if _, err := r.cfg.RelayRevoke(ctx, first.request); err != nil {
		return fmt.Errorf("replace the old certificate: %w", err)
	}
	return r.cfg.Store.Update(ctx, fn)
}

// RevokeBelow revokes, at a sub-overlord's request, certificates that its issuing CA has signed. It
// returns a list that names them all. Codes: Invalid, Denied, Busy, Unavailable.
func (r *Registrar) RevokeBelow(ctx context.Context, req pki.RevokeRequest) (number uint64, signed []byte, err error) {
	if r.cfg.Root == nil {
		return 0, nil, r.noRoot("revoke certificates")
	}
	id := pki.Identity{Role: pki.Overlord, Name: req.Overlord}
	if err := id.Check(); err != nil {
		return 0, nil, call.Errorf(call.Invalid, "%v", err)
	}
	var rev *revoking
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		rev, number, signed, err = r.revokeBelow(tx, id, req)
		return err
	})
	if err != nil {
		return 0, nil, fmt.Errorf("revoke for %s: %w", id, err)
	}
	r.announce(rev)
	return number, signed, nil
}

func (r *Registrar) revokeBelow(tx Tx, id pki.Identity, req pki.RevokeRequest) (rev *revoking, number uint64, signed []byte, err error) {
	if err := r.checkOverlordSignature(tx, id, req.Check); err != nil {
		return nil, 0, nil, err
	}
	leaves, err := r.signedBelow(tx, id, req.Leaves)
	if err != nil {
		return nil, 0, nil, err
	}
	if signed, err = tx.Revocations(); err != nil {
		return nil, 0, nil, err
	}
	list, err := r.list(tx)
	if err != nil {
		return nil, 0, nil, err
	}

	reason := cmp.Or(req.Reason, "revoked by "+id.String())
	replaced := sparesKey(reason)
	var entries []pki.Revoked
	for _, leaf := range leaves {
		why, isRefused := list.Revoked(leaf)
		isKeyRefused := isRefused && why != pki.Replaced
		isDone := (replaced && list.Names(leaf.SerialNumber.Bytes())) || (!replaced && isKeyRefused)
		if isDone {
			continue
		}
		if err := r.checkOnlyMachines(tx, list, leaf, !replaced); err != nil {
			return nil, 0, nil, err
		}
		entries = append(entries, entry(leaf, reason))
	}
	if len(entries) == 0 { // a retry after a lost answer
		return nil, list.Number(), signed, nil
	}
	limit := maxBelow
	if replaced {
		limit = maxReplacedBelow
	}
	if rev, err = r.nextList(tx, entries, limit); err != nil {
		return nil, 0, nil, err
	}
	sum := sha256.Sum256(rev.signed)
	return rev, rev.list.Number(), rev.signed, tx.Audit(&auditpb.Record{
		TimeMs: r.cfg.Now().UnixMilli(), Actor: id.String(), Action: "revoked", Subject: names(leaves), Digest: sum[:],
		Detail: fmt.Sprintf("%d certificates of its machines, by %.100q: %s; list number %d", len(entries), req.Actor, reason, rev.list.Number()),
	})
}

// checkOnlyMachines returns an error if the entry of a sub-overlord's certificate would also refuse an operator, an
// overlord or a CA. The sub-overlord chooses serial number and key, and the list says nothing of issuers.
func (r *Registrar) checkOnlyMachines(tx Tx, list *pki.RevocationList, leaf *x509.Certificate, withKey bool) error {
	serial := leaf.SerialNumber.Text(16)
	isSerialTaken, err := tx.HasSerial(serial)
	if err != nil {
		return err
	}
	for _, ca := range []*x509.Certificate{r.root.Load(), r.issuing.Load().Cert} {
		isSerialTaken = isSerialTaken || ca.SerialNumber.Cmp(leaf.SerialNumber) == 0
	}

	listed, _ := list.FindSerial(leaf.SerialNumber.Bytes())
	switch {
	case isSerialTaken, listed.NotAfter.After(leaf.NotAfter): // A shorter entry would let a certificate back in.
		return call.Errorf(call.Denied, "the serial number %s belongs to another certificate", serial)
	case withKey:
		return r.checkMachineKey(tx, pki.FingerprintOf(leaf))
	}
	return nil
}

// listKeyBelow returns the entry for a removal's KeyBelow, if it has one. The certificates of that key are not known
// here, so the entry lasts as long as a new one would.
func (r *Registrar) listKeyBelow(m *Removal, reason string) []pki.Revoked {
	key, isValid := pki.ParseFingerprint(m.KeyBelow)
	if !isValid {
		return nil
	}
	return []pki.Revoked{r.dateKeyBelow(pki.Revoked{Identity: m.Identity.String(), Key: key, Reason: reason})}
}

// keyBelowSerial is the length of the serial number of such an entry. That of a certificate is shorter.
const keyBelowSerial = 20

// dateKeyBelow gives such an entry a serial number and an expiry.
func (r *Registrar) dateKeyBelow(e pki.Revoked) pki.Revoked {
	e.Serial = []byte(rand.Text()[:keyBelowSerial])
	e.NotAfter = r.cfg.Now().Add(pki.MinionLife + 48*time.Hour)
	return e
}

// prolongKeysBelow returns successors for those entries of listKeyBelow that are about to be pruned, if a site may
// never have seen them. That site would renew the key's expired certificate.
func (r *Registrar) prolongKeysBelow(list *pki.RevocationList, now time.Time) (successors []pki.Revoked) {
	for _, e := range list.Entries() {
		isKeyBelow := len(e.Serial) == keyBelowSerial && strings.HasPrefix(e.Identity, string(pki.Minion)+"/")
		if isKeyBelow && e.NotAfter.Add(pki.RevokedKept).Before(now) {
			successors = append(successors, r.dateKeyBelow(e))
		}
	}
	if successors == nil || r.cfg.IsSiteBehind == nil || !r.cfg.IsSiteBehind() {
		return nil
	}
	return successors
}

// checkMachineKey returns an error unless a key that a sub-overlord names can be a machine's.
func (r *Registrar) checkMachineKey(tx Tx, key string) error {
	isKeyTaken, err := tx.IsOwnKey(key)
	if err != nil {
		return err
	}
	owners, err := tx.NamesOfKey(key)
	if err != nil {
		return err
	}

	for _, owner := range owners {
		isKeyTaken = isKeyTaken || owner.Role != pki.Minion
	}
	for _, ca := range []*x509.Certificate{r.root.Load(), r.issuing.Load().Cert} {
		isKeyTaken = isKeyTaken || pki.FingerprintOf(ca) == key
	}
	if isKeyTaken {
		return call.Errorf(call.Denied, "the key %s belongs to an operator, an overlord or a CA", key)
	}
	return nil
}

// checkOverlordSignature checks that the key of one of the overlord's live certificates signed a request.
func (r *Registrar) checkOverlordSignature(tx Tx, id pki.Identity, signedBy func(crypto.PublicKey) error) error {
	certs, err := tx.Certs(id)
	if err != nil {
		return err
	}
	err = call.Errorf(call.Denied, "%s has no valid certificate", id)
	for _, c := range certs {
		if !c.Live(r.cfg.Now()) {
			continue
		}
		leaf, perr := x509.ParseCertificate(c.DER)
		if perr != nil {
			return fmt.Errorf("stored certificate %s: %w", c.Serial, perr)
		}
		cerr := signedBy(leaf.PublicKey)
		if cerr == nil {
			return nil
		}
		err = call.Errorf(call.Denied, "%v", cerr)
	}
	return err
}

// signedBelow parses certificates and checks that each is a minion's, signed by an issuing CA of the
// overlord.
func (r *Registrar) signedBelow(tx Tx, id pki.Identity, raw [][]byte) ([]*x509.Certificate, error) {
	rows, err := tx.Certs(pki.Identity{Role: pki.Issuing, Name: id.Name})
	if err != nil {
		return nil, err
	}
	var issuing []*x509.Certificate
	for _, row := range rows {
		c, err := x509.ParseCertificate(row.DER)
		if err != nil {
			return nil, fmt.Errorf("stored certificate %s: %w", row.Serial, err)
		}
		issuing = append(issuing, c)
	}
	leaves, err := pki.ParseChain(raw)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	for _, leaf := range leaves {
		who, err := pki.IdentityOf(leaf)
		if err != nil || who.Role != pki.Minion || !signedByOne(issuing, leaf) {
			return nil, call.Errorf(call.Denied, "the certificate %s was not signed by an issuing CA of %s", leaf.SerialNumber.Text(16), id)
		}
		from := r.cfg.Now() // too late an end would keep the entry on the list for too long
		if leaf.NotBefore.After(from) {
			from = leaf.NotBefore // the sub-overlord's clock was ahead
		}
		if leaf.NotAfter.After(from.Add(pki.MinionLife + 48*time.Hour)) {
			return nil, call.Errorf(call.Denied, "the certificate %s is valid for longer than a machine certificate "+
				"can be",
				leaf.SerialNumber.Text(16))
		}
	}
	return leaves, nil
}

func signedByOne(issuing []*x509.Certificate, leaf *x509.Certificate) bool {
	for _, ca := range issuing {
		if leaf.CheckSignatureFrom(ca) == nil {
			return true
		}
	}
	return false
}

func names(leaves []*x509.Certificate) string {
	id, err := pki.IdentityOf(leaves[0])
	if err != nil {
		return "?"
	}
	return id.Name
}
