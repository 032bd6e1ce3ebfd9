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
	"dominion/internal/trust/pki"
)

// EphemeralMachine is the record of the last ephemeral machine that had a name.
type EphemeralMachine struct {
	pki.EphemeralMark
	Name        string
	Key         string    // Key is the fingerprint in its newest certificate.
	IsSuccessor bool      // IsSuccessor reports whether another machine may have had the name before.
	Retired     time.Time // Retired is zero while the machine belongs to the fleet.
	// HoldsName reports whether a retired machine still has its labels and groups. In older stores it has none.
	HoldsName bool
}

// IsRetired reports whether the machine has left the fleet.
func (m EphemeralMachine) IsRetired() bool { return !m.Retired.IsZero() }

// EphemeralTx keeps ephemeral machines, and what is known of their tokens.
type EphemeralTx interface {
	EphemeralMachine(name string) (m EphemeralMachine, ok bool, err error)
	PutEphemeralMachine(m EphemeralMachine) error
	// ReleaseName strips the labels and groups that a retired machine holds.
	ReleaseName(name string) error
	// ForgetEphemeralMachine releases a name, and removes its record and the inventory.
	ForgetEphemeralMachine(name string) error
	// DeleteCert removes a certificate that has expired.
	DeleteCert(c Cert) error

	// EphemeralToken returns a token without its hash, also after it has expired or was revoked.
	EphemeralToken(id string) (t Token, ok bool, err error)
	// PutEphemeralToken stores the terms of a token, but not the token itself.
	PutEphemeralToken(t Token) error
	// DismissToken notes that an operator no longer wants an ephemeral token, and reports whether there is one.
	DismissToken(id string) (ok bool, err error)
	// TokenOfRequest returns the id of the ephemeral token that came with a held request, or "".
	TokenOfRequest(id pki.Identity, fingerprint string) (token string, err error)
	PutTokenOfRequest(id pki.Identity, fingerprint, token string) error
}

// markEphemeral gives a minion's next certificate the mark that it needs, and brings the name's record up to date.
func (r *Registrar) markEphemeral(tx Tx, t *pki.Template, by string, isRenewal bool) error {
	key := pki.Fingerprint(t.PublicKey)
	former, hasFormer, err := tx.EphemeralMachine(t.Identity.Name)
	if err != nil {
		return err
	}
	if hasFormer && (isRenewal || former.Key == key) {
		former.Key, t.Ephemeral, t.Life = key, former.EphemeralMark, pki.ShortLife
		return r.keepInFleet(tx, former)
	}
	if isRenewal {
		return nil
	}

	if hasFormer {
		if err := tx.ForgetEphemeralMachine(former.Name); err != nil {
			return err
		}
	}
	token, err := findEphemeralToken(tx, t.Identity, key, by)
	if err != nil || token.Ephemeral == 0 && !hasFormer {
		return err
	}
	certs, err := tx.Certs(t.Identity)
	if err != nil {
		return err
	}
	if !hasFormer && slices.ContainsFunc(membershipCerts(certs), func(c Cert) bool { return c.Fingerprint == key }) {
		return nil // A permanent machine stays one.
	}
	if err := r.supersedeCerts(tx, certs, key); err != nil || token.Ephemeral == 0 {
		return err
	}

	since := time.UnixMilli(r.cfg.Now().UnixMilli())
	t.Ephemeral = pki.EphemeralMark{Token: token.ID, Pool: token.Pool, After: token.Ephemeral, Since: since}
	t.Life = pki.ShortLife
	m := EphemeralMachine{
		EphemeralMark: t.Ephemeral, Name: t.Identity.Name, Key: key, IsSuccessor: hasFormer || len(certs) > 0,
	}
	return errors.Join(tx.PutEphemeralMachine(m), addTokenLabels(tx, m))
}

// supersedeCerts keeps the other keys of a name from counting as its machine. It deletes their long expired
// certificates, since a name may be reused every day for years.
func (r *Registrar) supersedeCerts(tx Tx, certs []Cert, key string) (err error) {
	for _, c := range certs {
		switch {
		case c.Fingerprint == key:
		case r.isObsolete(c):
			err = cmp.Or(err, tx.DeleteCert(c))
		case c.Revoked.IsZero():
			c.Revoked, c.Reason = r.cfg.Now(), pki.Replaced
			err = cmp.Or(err, tx.PutCert(c))
		}
	}
	return err
}

// isObsolete reports whether no peer accepts a certificate any more, and it is no proof that its key is banned.
func (r *Registrar) isObsolete(c Cert) bool {
	return r.past(c.NotAfter.Add(pki.RevokedKept)) && (c.Revoked.IsZero() || c.Reason == pki.Replaced)
}

// keepInFleet stores the record of a machine that has come with its key. A retired one returns as it was.
func (r *Registrar) keepInFleet(tx Tx, m EphemeralMachine) error {
	if m.IsRetired() && !m.HoldsName {
		if err := addTokenLabels(tx, m); err != nil {
			return err
		}
	}

	retired := m.Retired
	m.Retired, m.HoldsName = time.Time{}, false
	if err := tx.PutEphemeralMachine(m); err != nil || retired.IsZero() {
		return err
	}

	id := pki.Identity{Role: pki.Minion, Name: m.Name}
	detail := "it was retired at " + retired.UTC().Format(time.RFC3339)
	return r.record(tx, id.String(), "minion.return", id, nil, detail)
}

func addTokenLabels(tx Tx, m EphemeralMachine) error {
	t, _, err := tx.EphemeralToken(m.Token)
	if err != nil || len(t.Labels) == 0 {
		return err
	}
	return tx.AddLabels("token/"+t.ID, m.Name, t.Labels)
}

// AdmitEphemeral prepares the session of a machine whose verified certificate has a mark. A retired machine returns,
// and one whose record was lost in a restore is recorded. Code: Denied, if the name has gone to a successor.
func (r *Registrar) AdmitEphemeral(ctx context.Context, leaf *x509.Certificate) error {
	id, err := pki.IdentityOf(leaf)
	mark, isMarked := pki.EphemeralMarkOf(leaf)
	if err != nil || !isMarked {
		return err
	}

	key := pki.FingerprintOf(leaf)
	return r.cfg.Store.Update(ctx, func(tx Tx) error {
		former, hasFormer, err := tx.EphemeralMachine(id.Name)
		if err != nil {
			return err
		}
		if hasFormer && former.Since.Equal(mark.Since) {
			return r.keepInFleet(tx, former)
		}
		certs, err := tx.Certs(id)
		if err != nil {
			return err
		}

		wasGranted := slices.ContainsFunc(certs, func(c Cert) bool { return c.Fingerprint == key && c.GrantedBy != unrecorded })
		switch {
		case hasFormer && (wasGranted || former.Since.After(mark.Since)):
			return call.Errorf(call.Denied, "the name %s now belongs to another machine", id.Name)
		case !hasFormer && slices.ContainsFunc(membershipCerts(certs), func(c Cert) bool { return c.Fingerprint != key }):
			return nil // A permanent machine has the name, so an operator must decide.
		}
		return r.adoptEphemeral(tx, id, leaf, certs, EphemeralMachine{
			EphemeralMark: mark, Name: id.Name, Key: key, IsSuccessor: true,
		})
	})
}

func (r *Registrar) adoptEphemeral(
	tx Tx, id pki.Identity, leaf *x509.Certificate, certs []Cert, m EphemeralMachine,
) error {
	if err := errors.Join(r.supersedeCerts(tx, certs, m.Key), tx.ForgetEphemeralMachine(m.Name)); err != nil {
		return err
	}
	if !slices.ContainsFunc(certs, func(c Cert) bool { return c.Fingerprint == m.Key }) {
		if _, err := r.keepLeaf(tx, id, leaf, unrecorded, id.String(), "cert.adopt"); err != nil {
			return err
		}
	}
	return errors.Join(tx.PutEphemeralMachine(m), addTokenLabels(tx, m), recallToken(tx, m.EphemeralMark))
}

// recallToken stores what a mark says of a token that a restore has lost, so that its pool is reported and can be
// continued. The token's Name stays empty, since its names, networks and labels are not known.
func recallToken(tx Tx, mark pki.EphemeralMark) error {
	if _, isKnown, err := tx.EphemeralToken(mark.Token); isKnown || err != nil {
		return err
	}
	return tx.PutEphemeralToken(Token{
		ID: mark.Token, Pool: mark.Pool, Ephemeral: mark.After, Uses: MaxTokenUses, Created: mark.Since,
		Expires: mark.Since.Add(MaxTokenLife),
	})
}

// DeleteObsoleteCerts removes the long expired certificates of a retired machine, and reports whether one is left that
// will become obsolete later.
func (r *Registrar) DeleteObsoleteCerts(tx Tx, name string) (isLeft bool, _ error) {
	certs, err := tx.Certs(pki.Identity{Role: pki.Minion, Name: name})
	for _, c := range certs {
		if r.isObsolete(c) {
			err = cmp.Or(err, tx.DeleteCert(c))
		} else if c.Revoked.IsZero() || c.Reason == pki.Replaced {
			isLeft = true
		}
	}
	return isLeft, err
}

// refuseEphemeralRename returns an error for an ephemeral machine, whose name belongs to its pool.
func refuseEphemeralRename(tx Tx, name string) error {
	_, isEphemeral, err := tx.EphemeralMachine(name)
	if isEphemeral {
		return call.Errorf(call.Conflict, "%s is ephemeral and cannot be renamed; replace the machine instead", name)
	}
	if err != nil {
		return fmt.Errorf("read the record of %s: %w", name, err)
	}
	return nil
}
