package client

import (
	"context"
	"crypto/x509"
	"slices"

	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// ExplainOtherSignature says how a signature differs from the one that this operator would make now, or returns "".
// The caller has verified that signer has signed the work, and that the evidence, which may be nil, is for that work.
// It signs nothing.
func (c *Conn) ExplainOtherSignature(ctx context.Context, signer *x509.Certificate, evidence []byte) (string, error) {
	own, err := c.findOwnCertificate()
	if err != nil {
		return "", err
	}
	if why := compareLogins(signer, own); why != "" {
		return why, nil
	}

	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return "", err
	}
	claim := roster.Restore(evidence)
	if v.CheckAuthor(claim) != nil || claim.Author != c.context.Operator {
		return "not signed with one of your keys in the roster", nil
	}

	// Work stops when its key leaves the roster, so it moves to a newer key. A computer without a key has no choice.
	if signers, _ := c.findSigners(v.KeysOf(claim.Author), ""); len(signers) > 0 {
		if chooseSigner(signers).Key != roster.KeyOfAuthor(claim.Evidence) {
			return "signed with another of your ssh keys", nil
		}
	}
	return "", nil
}

// compareLogins says how two certificates differ as signers, or returns "". Each single sign-on has a key of its own,
// and such logins are revoked by their name, so their keys are not compared.
func compareLogins(signer, own *x509.Certificate) string {
	theirID, _ := pki.IdentityOf(signer) // Both were verified.
	ownID, _ := pki.IdentityOf(own)
	theirs, ours := policy.SubjectOf(theirID.Name, signer), policy.SubjectOf(ownID.Name, own)
	switch {
	case theirID != ownID:
		return "signed by " + theirID.Name
	case !slices.Equal(slices.Sorted(slices.Values(theirs.Teams)), slices.Sorted(slices.Values(ours.Teams))):
		return "signed by a login with other teams"
	case theirs.SignedOn && ours.SignedOn:
		return ""
	case pki.FingerprintOf(signer) != pki.FingerprintOf(own):
		return "signed with the key of another login"
	}
	return ""
}

func (c *Conn) findOwnCertificate() (*x509.Certificate, error) {
	_, der, err := c.Signer()
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
