package enrol

import (
	"slices"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// Revocation describes what one revocation ends, and what stays valid.
type Revocation struct {
	Certs []Cert
	Withdrawn
	Barred   bool   // The name may no longer log in by single sign-on.
	Removed  bool   // all certificates had expired, so no list has to name them
	Number   uint64 // of the list that names the certificates; 0: there is none
	Unlisted bool   // this overlord refuses them; the list follows when the root's key is reachable

	OtherKeys []Cert  // stay valid, since a serial number was given
	SameKey   []Cert  // These certificates of other identities have one of the keys, and stay valid.
	Shared    []Token // admitted the machine, and can still enrol other names
}

// Serials returns the serial numbers of the certificates, in hex.
func (v Revocation) Serials() []string {
	var out []string
	for _, c := range v.Certs {
		out = append(out, c.Serial)
	}
	return out
}

func (r *Registrar) planRevoke(tx Tx, id pki.Identity, serial string) (v Revocation, err error) {
	certs, err := tx.Certs(id)
	if err != nil {
		return v, err
	}
	member := len(membershipCerts(certs)) > 0
	if id.Role == pki.Overlord { // revoking its issuing CAs revokes its machines too
		issuing, err := tx.Certs(pki.Identity{Role: pki.Issuing, Name: id.Name})
		if err != nil {
			return v, err
		}
		certs = append(certs, issuing...)
	}
	valid, _ := split(certs, r.mayCount)
	v.Certs, _ = split(valid, func(c Cert) bool { return serial == "" || c.Serial == serial })
	// Revoke all certificates of a key: the entry of an older one expires before its renewal does.
	v.Certs, v.OtherKeys = split(valid, func(c Cert) bool { return v.hasKey(c.Fingerprint) })
	if v.Removed = len(valid) == 0 && member && serial == "" && id.Role != pki.Operator; v.Removed {
		v.Certs, _ = split(certs, func(c Cert) bool { return c.Revoked.IsZero() })
	}
	if r.cfg.RelayRevoke != nil && id.Role != pki.Minion && !v.Removed {
		return v, r.noRoot("revoke the certificate of an " + string(id.Role))
	}
	if v.Withdrawn, err = r.waysBack(tx, id); err != nil {
		return v, err
	}
	b, isBound, err := findBinding(tx, id)
	if err != nil {
		return v, err
	}
	// A restore may have lost the binding of a certificate.
	isBound = isBound || slices.ContainsFunc(v.Certs, func(c Cert) bool { return pki.IsSignOn(c.parse()) })
	v.Barred = isBound && serial == "" && b.Barred == ""
	if len(v.Certs) == 0 && !v.Barred && (serial != "" || v.empty()) {
		return v, call.Errorf(call.NotFound, "%s", noneToRevoke(id, serial, certs))
	}
	if err := r.planSameKey(tx, id, &v); err != nil {
		return v, err
	}
	v.Shared, err = r.sharedTokens(tx, certs, v.Tokens)
	return v, err
}

func (v Revocation) hasKey(fingerprint string) bool {
	return slices.ContainsFunc(v.Certs, func(c Cert) bool { return c.Fingerprint == fingerprint })
}

// sharedTokens returns the tokens that granted one of the certificates and stay usable.
func (r *Registrar) sharedTokens(tx Tx, certs []Cert, withdrawn []Token) ([]Token, error) {
	all, err := tx.Tokens()
	shared, _ := split(all, func(t Token) bool {
		return r.usable(t) && slices.ContainsFunc(certs, func(c Cert) bool { return c.GrantedBy == "token/"+t.ID }) &&
			!slices.ContainsFunc(withdrawn, func(w Token) bool { return w.ID == t.ID })
	})
	return shared, err
}
