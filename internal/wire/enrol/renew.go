package enrol

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
)

// Peer is the verified sender of a renewal request.
type Peer struct {
	Identity pki.Identity
	Cert     *x509.Certificate
}

// Renew returns a fresh certificate for a peer that showed a valid one. The identity stays the same; the
// key may change. The caller has verified peer's chain and that the session is peer's. If the key's newest
// certificate is too young, Renew returns that one. Codes: Invalid, Denied, Revoked, Busy, Unavailable.
func (r *Registrar) Renew(ctx context.Context, peer Peer, csr []byte) (chain [][]byte, err error) {
	req, err := pki.ParseRequest(csr)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if req.Identity != peer.Identity || req.Identity.Role == pki.Overlord {
		return nil, call.Errorf(call.Denied, "%s may not request a certificate for %s", peer.Identity, req.Identity)
	}
	if pki.IsSignOn(peer.Cert) {
		return nil, errNoRenewal
	}
	a := &asking{Request: req, fingerprint: pki.Fingerprint(req.PublicKey)}
	var c Cert
	grant := func(tx Tx) (Cert, error) {
		return r.grant(tx, pki.Template{Identity: a.Identity, PublicKey: a.PublicKey}, cmp.Or(a.by, "renewal"), a.Identity.String(), "renewed")
	}
	if r.cfg.RenewAway != nil && req.Identity.Role != pki.Minion {
		grant = func(Tx) (Cert, error) { return Cert{}, errAway }
	}
	update := func(grant func(Tx) (Cert, error)) error {
		return r.cfg.Store.Update(ctx, func(tx Tx) (err error) {
			c, err = r.renew(tx, a, peer, grant)
			return err
		})
	}
	if err = update(grant); errors.Is(err, errAway) {
		var leaf *x509.Certificate
		if leaf, err = r.renewAway(ctx, a, peer, csr); err == nil {
			err = update(func(tx Tx) (Cert, error) { // checks again: it may have been revoked meanwhile
				return r.keepLeaf(tx, a.Identity, leaf, "renewal", a.Identity.String(), "renewed")
			})
		}
	}
	if err != nil {
		return nil, fmt.Errorf("renew %s: %w", req.Identity, err)
	}
	return r.chain(req.Identity.Role, c.DER), nil
}

// unrecorded is Cert.GrantedBy of a renewal for a machine that the store had no record of. After a change
// of the issuing CA, such a machine has to wait for an operator.
const unrecorded = errtext.Unrecorded

// errAway means that a renewal is due and only another host can sign it.
var errAway = errors.New("the root key is on another host")

// renewAway asks the host of the root's key to sign, and verifies the result.
func (r *Registrar) renewAway(ctx context.Context, a *asking, peer Peer, csr []byte) (*x509.Certificate, error) {
	der, err := r.cfg.RenewAway(ctx, peer.Cert.Raw, csr)
	if err != nil {
		return nil, err
	}
	trust, err := pki.NewTrust(r.cfg.RootCert)
	if err != nil {
		return nil, err
	}
	v, err := trust.VerifyRaw([][]byte{der, r.cfg.RootCert.Raw}, r.cfg.Now())
	if err != nil {
		return nil, err
	}
	if v.Identity != a.Identity || !a.PublicKey.Equal(v.Leaf.PublicKey) {
		return nil, fmt.Errorf("the host with the root key returned a certificate (for %s) that does not match the "+
			"requested name or key", v.Identity)
	}
	return v.Leaf, nil
}

// SignRenewal renews an operator's certificate (DER) on a host that has the root's key but no store. It
// does not trust its caller: the certificate must be valid and not revoked, and the request must be for
// its identity and signed by its key. Codes: Invalid, Denied, Revoked.
func SignRenewal(root *pki.Authority, revoked *pki.RevocationList, cert, csr []byte, now time.Time) (leaf []byte, err error) {
	req, err := pki.ParseRequest(csr)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	trust, err := pki.NewTrust(root.Cert)
	if err != nil {
		return nil, err
	}
	v, err := trust.VerifyRaw([][]byte{cert, root.Cert.Raw}, now)
	switch {
	case err != nil:
		return nil, call.Errorf(call.Denied, "%v", err)
	case v.Identity.Role != pki.Operator:
		return nil, call.Errorf(call.Denied, "%s is not an operator", v.Identity)
	case pki.IsSignOn(v.Leaf):
		return nil, errNoRenewal
	case req.Identity != v.Identity:
		return nil, call.Errorf(call.Denied, "%s may not request a certificate for %s", v.Identity, req.Identity)
	case !req.PublicKey.Equal(v.Leaf.PublicKey):
		return nil, call.Errorf(call.Denied, "cannot certify a new key for %s: the active host does not have the "+
			"root key", v.Identity)
	}
	if why, yes := revoked.Revoked(v.Leaf); yes {
		return nil, call.Errorf(call.Revoked, "the certificate was revoked: %s", why)
	}
	fresh, err := root.Sign(pki.Template{Identity: v.Identity, PublicKey: req.PublicKey}, now)
	if err != nil {
		return nil, err
	}
	return fresh.Raw, nil
}

// renew returns the key's existing certificate if it is too young, and otherwise calls grant.
func (r *Registrar) renew(tx Tx, a *asking, peer Peer, grant func(Tx) (Cert, error)) (Cert, error) {
	now := r.cfg.Now()
	signed, err := tx.Revocations()
	if err != nil {
		return Cert{}, err
	}
	if len(signed) > 0 {
		list, err := pki.ParseRevocations(r.cfg.RootCert, signed)
		if err != nil {
			return Cert{}, err
		}
		if why, ok := list.Revoked(peer.Cert); ok {
			return Cert{}, call.Errorf(call.Revoked, "the certificate was revoked: %s", why)
		}
	}
	if a.certs, err = tx.Certs(a.Identity); err != nil {
		return Cert{}, err
	}
	serial := peer.Cert.SerialNumber.Text(16)
	keys := make(map[string]bool) // keys with a valid certificate
	for _, c := range a.certs {
		switch {
		case !c.Revoked.IsZero() && c.Serial == serial:
			return Cert{}, call.Errorf(call.Revoked, "the certificate was revoked: %s", c.Reason)
		case !c.Revoked.IsZero() && c.Fingerprint == a.fingerprint:
			return Cert{}, call.Errorf(call.Revoked, "the new key was revoked: %s", c.Reason)
		case c.Live(now) && !c.Early(now):
			keys[c.Fingerprint] = true
		}
	}
	// An unknown certificate may be forged with a stolen issuing key. It may also belong to a new machine
	// whose record was lost in a restore of the store.
	shown := pki.FingerprintOf(peer.Cert)
	known := slices.ContainsFunc(a.certs, func(c Cert) bool { return c.Fingerprint == shown })
	if !known && a.Identity.Role == pki.Minion && len(membershipCerts(a.certs)) > 0 {
		return Cert{}, call.Errorf(call.Denied, "the overlord has no record of this certificate of %s, and another key has that name; if this is the right machine: dominion cert revoke %s, then let it enrol again", peer.Identity, peer.Identity.Name)
	}
	if a.Identity.Role == pki.Minion && (!known || slices.ContainsFunc(a.certs, func(c Cert) bool { return c.Fingerprint == shown && c.GrantedBy == unrecorded })) {
		a.by = unrecorded
	}
	if a.fingerprint != shown {
		if err := r.loadKeyState(tx, a); err != nil {
			return Cert{}, err
		}
		if a.twin != nil || a.banned != nil {
			return Cert{}, call.Errorf(call.Denied, "the new key of %s is or was in use under a different name",
				a.Identity)
		}
	}
	// A session may outlive its certificate. A certificate made while the clock was behind expires once
	// the clock is corrected, but the key's previous one is still valid.
	if now.After(peer.Cert.NotAfter) && !keys[shown] {
		return Cert{}, call.Errorf(call.Denied, "the certificate of %s expired; enrol again", peer.Identity)
	}
	for _, c := range a.certs {
		if c.Fingerprint != a.fingerprint || !c.Live(now) || !r.current(c) {
			continue
		}
		leaf, err := x509.ParseCertificate(c.DER)
		if err == nil && !pki.IsRenewable(leaf, now) {
			return c, nil
		}
	}
	if !keys[a.fingerprint] && len(keys) >= maxLive {
		return Cert{}, call.Errorf(call.Busy, "%s has %d keys with valid certificates; the certificates of one key "+
			"must expire or be revoked first", a.Identity, len(keys))
	}
	return grant(tx)
}
