package identity

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// meetTime is the timeout of the handshake in Meet.
const meetTime = 10 * time.Second

// credential is a certificate that one overlord granted.
type credential struct {
	overlord string
	chain    []*x509.Certificate // leaf, issuing CA, root
	tls      *tls.Certificate
}

func (c *credential) leaf() *x509.Certificate { return c.chain[0] }

// LoadTrust takes the root from the state directory, or else the pin.
func LoadTrust(dir *pki.Dir, pin string) (*pki.Trust, error) {
	b, err := FileRoot.Read(dir)
	switch {
	case err != nil:
		return nil, err
	case b == nil && pin == "":
		return nil, errors.New("pin: this machine has not enrolled yet; specify the pin that `dominion pin` prints on the overlord")
	case b == nil:
		return pki.TrustPin(pin)
	}
	var trust *pki.Trust
	certs, err := pki.ParseCerts(b)
	if err == nil {
		trust, err = pki.NewTrust(certs[0])
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; delete that file, and set pin to what dominion pin prints on the overlord",
			filepath.Join(dir.Path(), FileRoot.Name), err)
	}
	if pin != "" && pin != trust.Pin() {
		return nil, fmt.Errorf("pin: this machine enrolled with the pin %s, but the configuration has %s; to enrol "+
			"with another fleet, use a different state directory",
			trust.Pin(), pin)
	}
	return trust, nil
}

// loadCredentials reads the certificates of earlier enrolments. It skips an invalid one, so that the agent
// asks for another.
func (s *Store) loadCredentials() error {
	s.certs, s.overlords = make(map[string]*credential), make(map[string]string)
	names, err := s.dir.List(DirCerts.Name)
	if err != nil {
		return err
	}
	for _, file := range names {
		overlord, ok := strings.CutSuffix(file, ".crt")
		if !ok {
			continue
		}
		b, err := DirCerts.In(file).Read(s.dir)
		if err != nil {
			return err
		}
		c, err := s.credentialOf(overlord, b)
		if err != nil {
			s.log.Error("the certificate is not usable; requesting a new one", "file", file, "error", err)
			continue
		}
		s.certs[overlord] = c
	}
	saved, err := fileOverlords.Read(s.dir)
	maps.Copy(s.overlords, saved)
	if _, isDamaged := errors.AsType[statefile.DamageError](err); isDamaged {
		s.log.Error("a file in the state directory is damaged; asking the overlords for their names again",
			"file", fileOverlords.Name, "error", err)
		return nil
	}
	return err
}

func (s *Store) credentialOf(overlord string, b []byte) (*credential, error) {
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, err
	}
	return s.credential(overlord, certs)
}

// credential checks that a chain is for our name and key under our root. It ignores dates.
func (s *Store) credential(overlord string, certs []*x509.Certificate) (*credential, error) {
	v, err := s.trust.Verify(certs, time.Time{})
	if err != nil {
		return nil, err
	}
	if want := (pki.Identity{Role: pki.Minion, Name: s.cfg.Name}); v.Identity != want {
		return nil, fmt.Errorf("the certificate belongs to %s, but this machine is %s", v.Identity, want)
	}
	if !s.key.PublicKey.Equal(v.Leaf.PublicKey) {
		return nil, errors.New("the certificate does not match minion.key")
	}
	c := &credential{overlord: overlord, chain: []*x509.Certificate{v.Leaf, v.Issuer, v.Root}}
	c.tls = &tls.Certificate{PrivateKey: s.key, Leaf: v.Leaf}
	for _, x := range c.chain {
		c.tls.Certificate = append(c.tls.Certificate, x.Raw)
	}
	return c, nil
}

// keepCredential writes a chain to disk and starts using it.
func (s *Store) keepCredential(c *credential) error {
	if err := DirCerts.In(c.overlord+".crt").Write(s.dir, pki.MarshalCerts(c.chain...)); err != nil {
		return err
	}
	if err := s.keepRoot(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.certs[c.overlord] = c
	return nil
}

// keepRoot saves the newest root that overlords have shown, if it has changed.
func (s *Store) keepRoot() error {
	newest := pki.MarshalCerts(s.trust.Root())
	if b, err := FileRoot.Read(s.dir); err == nil && bytes.Equal(b, newest) {
		return nil
	}
	return FileRoot.Write(s.dir, newest)
}

// keepAddress remembers which overlord answers at an address.
func (s *Store) keepAddress(addr, overlord string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.overlords[addr] = overlord
	return fileOverlords.Write(s.dir, s.overlords)
}

// enrolledWith returns the sorted names of the overlords that this machine has certificates from.
func (s *Store) enrolledWith() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for n := range s.certs {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}

// credentialAt returns our certificate from the overlord at an address, or nil if we must enrol there first.
func (s *Store) credentialAt(addr string) *credential {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.certs[s.overlords[addr]]
}

// recogniseHost reports whether an address is another host of an overlord that this machine is enrolled with. If
// so, it saves the address.
func (s *Store) recogniseHost(ctx context.Context, addr string) bool {
	if len(s.enrolledWith()) == 0 {
		return false
	}
	name, err := Meet(ctx, s.cfg.Dialer, s.trust, addr) // enrolment will report the error
	s.mu.Lock()
	known := err == nil && s.certs[name] != nil
	s.mu.Unlock()
	if !known {
		return false
	}
	if err := s.keepAddress(addr, name); err != nil {
		s.log.Warn("cannot save the overlord's address", "address", addr, "error", err)
	}
	return true
}

// Meet returns the name of the fleet's overlord that answers at an address.
func Meet(ctx context.Context, dialer dial.Dialer, trust *pki.Trust, addr string) (string, error) {
	ctx, stop := context.WithTimeout(ctx, meetTime)
	defer stop()
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"}, InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it, stricter
		VerifyConnection: trust.VerifyOverlord(""),
	}
	conn, err := dialer.TLS(ctx, addr, cfg)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	id, err := pki.IdentityOf(conn.ConnectionState().PeerCertificates[0])
	return id.Name, err
}

// AnyCertificate returns the certificate to show to an overlord that dials. The caller is not known yet,
// so a machine with several overlords can be dialled only by the first in name order.
func (s *Store) AnyCertificate() (*tls.Certificate, error) {
	for _, n := range s.enrolledWith() {
		s.mu.Lock()
		c := s.certs[n]
		s.mu.Unlock()
		return c.tls, nil
	}
	return nil, errors.New("this machine has not enrolled yet")
}

// ownChain returns the certificates that this machine has from an overlord.
func (s *Store) ownChain(overlord string) []*x509.Certificate {
	if s.loan.Certificate != nil {
		if c := s.loan.Certificate(); c != nil && c.Leaf != nil {
			return []*x509.Certificate{c.Leaf}
		}
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.certs[overlord]; c != nil {
		return c.chain
	}
	return nil
}

// streamCertificate returns the certificate that operators see in a stream through an overlord.
func (s *Store) streamCertificate(overlord string) (*tls.Certificate, error) {
	if s.loan.Certificate != nil {
		return s.loan.Certificate(), nil
	}
	s.mu.Lock()
	c := s.certs[overlord]
	s.mu.Unlock()
	if c == nil { // the overlord shares the store of one that this machine enrolled with
		return s.AnyCertificate()
	}
	return c.tls, nil
}
