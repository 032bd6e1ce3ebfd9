package enrol

import (
	"errors"
	"fmt"
	"slices"

	"dominion/internal/text/errkind"
	"dominion/internal/trust/pki"
)

// A revocation refuses a key, whatever its name. So a key gets a second name only if an operator insists, and while it
// has two, the revocation of one refuses only that name's certificates.

// NeedsNewKey reports whether Ask has failed only because the key is revoked.
func NeedsNewKey(err error) bool {
	return errors.Is(err, ErrRejected) && errkind.Is(err, errkind.NewKeyFits)
}

// whyRevoked explains to id that its key was revoked with the certificate c.
func whyRevoked(id pki.Identity, c Cert) string {
	if c.Identity != id {
		return fmt.Sprintf("this key was revoked as %s (%s)", c.Identity, c.Reason)
	}
	return fmt.Sprintf("this key was revoked (%s)", c.Reason)
}

// rejectRevoked answers a request whose key was revoked with the certificate c, and names the cure.
func (r *Registrar) rejectRevoked(tx Tx, a *asking, c Cert) (Decision, error) {
	var kind errkind.Kind
	cure := "; enrol with a new key"
	if a.ephemeral.After > 0 {
		cure += ": replace this machine, with user data from: dominion token create --cloud-init --succeeds " +
			a.ephemeral.Token
	} else if a.Identity.Role == pki.Minion {
		cure += ": on this machine, paste the command printed by: dominion token create --install --replace --name " +
			a.Identity.Name
	}
	if a.token != "" {
		t, unfit, err := r.fitting(tx, a)
		if err != nil {
			return Decision{}, err
		}
		if unfit == nil && t.Replace && !a.revokedSince(t, r.cfg.Now()) {
			cure, kind = "; ask with a new one, which the token admits", errkind.NewKeyFits
		}
	}
	return Decision{State: StateRejected, Detail: whyRevoked(a.Identity, c) + cure, kind: kind}, nil
}

// otherNames returns the certificates by which a key can act as an identity other than id, and those that were
// revoked together with the key.
func (r *Registrar) otherNames(tx Tx, id pki.Identity, fingerprint string) (held, revoked []Cert, err error) {
	ids, err := tx.NamesOfKey(fingerprint)
	if err != nil {
		return nil, nil, err
	}
	for _, other := range ids {
		if other == id || other.Role == pki.Issuing {
			continue
		}
		certs, err := tx.Certs(other)
		if err != nil {
			return nil, nil, err
		}
		for _, c := range membershipCerts(certs) {
			if c.Fingerprint == fingerprint && (r.mayCount(c) || r.renewsAfterExpiry(c)) {
				held = append(held, c)
			}
		}
		for _, c := range certs {
			if c.Fingerprint == fingerprint && !c.Revoked.IsZero() && c.Reason != pki.Replaced {
				revoked = append(revoked, c)
			}
		}
	}
	return held, revoked, nil
}

// loadKeyState sets a.banned and a.twin, and a.taken if the request would give the key a second name.
func (r *Registrar) loadKeyState(tx Tx, a *asking) error {
	held, revoked, err := r.otherNames(tx, a.Identity, a.fingerprint)
	a.banned, a.twin = nil, nil
	has := a.belongs() || slices.ContainsFunc(a.certs, func(c Cert) bool {
		return c.Fingerprint == a.fingerprint && r.mayCount(c)
	})
	for _, c := range revoked {
		if !has || c.Revoked.Before(c.NotAfter) { // The removal of an expired name has left the other one working.
			a.banned = &c
		}
	}
	if err == nil && a.banned == nil {
		a.banned, err = r.findListedKey(tx, a.Identity, a.fingerprint)
	}
	if err != nil || has || len(held) == 0 || a.taken != "" {
		return err
	}
	a.twin = &held[0].Identity
	a.taken = fmt.Sprintf("this key already has the name %s; %s needs a key of its own", a.twin, a.Identity)
	if a.mayShareKey() {
		a.taken += fmt.Sprintf(". On the machine run: dominion setup minion --new-identity --name %s. If it is out of reach, "+
			"give the key both names: dominion cert sign %[1]s --replace --fingerprint %s", a.Identity.Name,
			a.fingerprint)
	}
	return nil
}

// findListedKey returns what the fleet's list says of a key that id asks with, or nil. Any overlord may have revoked it.
func (r *Registrar) findListedKey(tx Tx, id pki.Identity, fingerprint string) (*Cert, error) {
	list, err := r.list(tx)
	if err != nil {
		return nil, err
	}
	e, isListed := list.FindKey(fingerprint)
	if !isListed {
		return nil, nil
	}
	if owner, err := pki.ParseIdentity(e.Identity); err == nil {
		id = owner
	}
	return &Cert{Identity: id, Fingerprint: fingerprint, Reason: e.Reason}, nil
}

// mayShareKey reports whether an operator can allow the second name. A renamed machine may have no other way in.
func (a *asking) mayShareKey() bool {
	return a.twin != nil && a.twin.Role == pki.Minion && a.Identity.Role == pki.Minion
}

// planSameKey fills in v.SameKey.
func (r *Registrar) planSameKey(tx Tx, id pki.Identity, v *Revocation) error {
	seen := make(map[string]bool)
	for _, c := range v.Certs {
		if seen[c.Fingerprint] {
			continue
		}
		seen[c.Fingerprint] = true
		held, _, err := r.otherNames(tx, id, c.Fingerprint)
		if err != nil {
			return err
		}
		v.SameKey = append(v.SameKey, held...)
	}
	return nil
}

// SameKeyNames returns the identities that stay valid with a key of the revoked one.
func (v Revocation) SameKeyNames() (names []string) {
	for _, c := range v.SameKey {
		names = append(names, c.Identity.String())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// sharesKey reports whether another identity stays valid with the key of a certificate.
func (v Revocation) sharesKey(c Cert) bool {
	return slices.ContainsFunc(v.SameKey, func(other Cert) bool { return other.Fingerprint == c.Fingerprint })
}
