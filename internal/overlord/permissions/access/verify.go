package access

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// VerifyMinion admits minions signed by this overlord's current or a former issuing CA, and the agents of
// sub-overlords that enrolled here. Both present only their leaf certificate.
func (ac *Control) VerifyMinion(cs tls.ConnectionState) error {
	leaf := cs.PeerCertificates[0]
	if id, err := pki.IdentityOf(leaf); err == nil && id.Role == pki.Overlord {
		return ac.verifySub(leaf)
	}
	return ac.Keys.VerifyMinion(leaf, ac.verify)
}

// verifySub admits the agent of one of our sub-overlords.
func (ac *Control) verifySub(leaf *x509.Certificate) error {
	v, err := ac.verify([]*x509.Certificate{leaf})
	if err != nil {
		return err
	}
	if !ac.Fleet.IsSub(v.Identity.Name) {
		if ac.MayLackCerts() {
			ac.lostSubs.Store(v.Identity.Name, true)
		}
		return call.Errorf(call.Denied, "%s did not get its certificate through this overlord", v.Identity)
	}
	return nil
}

// verify checks the chain that a connection presented, including revocations.
func (ac *Control) verify(certs []*x509.Certificate) (pki.Verified, error) {
	v, err := ac.Trust.Verify(certs, time.Now())
	if err != nil {
		return v, call.Errorf(call.Denied, "%v", err)
	}
	return v, ac.NotRevoked(v)
}

// NotRevoked refuses a certificate that was revoked, or whose issuing CA was.
func (ac *Control) NotRevoked(v pki.Verified) error {
	if reason, yes := ac.IsRevoked(v.Leaf, v.Issuer); yes {
		return call.Errorf(call.Revoked, "the certificate of %s was revoked: %s", v.Identity, reason)
	}
	return nil
}

// PeerRevoked reports whether a session's peer, or the CA that signed it, is revoked.
func (ac *Control) PeerRevoked(s *session.Session) (reason string, revoked bool) {
	certs := []*x509.Certificate{s.PeerCert()}
	if issuer := ac.Keys.IssuerOf(s.PeerCert()); issuer != nil {
		certs = append(certs, issuer)
	}
	return ac.IsRevoked(certs...)
}
