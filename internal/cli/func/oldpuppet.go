package funccmd

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"dominion/target"
)

const puppetEnding = ".pem"

// hasPuppetCerts reports whether the machines are those of Puppet's CA. With --certs, the directory's files decide.
func hasPuppetCerts(p oldPlaces, site oldSite) bool {
	if p.certs == "" {
		return site.hasPuppet
	}
	own, _ := fs.Glob(os.DirFS(p.certs), "*"+site.ending) // A bad pattern or directory has no files.
	puppets, _ := fs.Glob(os.DirFS(p.certs), "*"+puppetEnding)
	return len(puppets) > 0 && (len(own) == 0 || site.hasPuppet)
}

// openPuppetPart returns the part with Puppet's certificates. It fails without the CRL, because the token would
// admit revoked machines.
func (o *oldFunc) openPuppetPart(p oldPlaces, site oldSite) (oldPart, error) {
	var given string
	if beside := filepath.Join(p.certs, "../ca_crl.pem"); p.certs != "" {
		if _, err := os.Stat(beside); err == nil {
			given = beside
		}
	}
	var revoked revocations
	s, err := p.spot(given, site.puppetCRL)
	if err == nil {
		revoked, err = readRevocations(s)
		s.tree.Close()
	}
	if err != nil {
		return oldPart{}, fmt.Errorf("read Puppet's list of revoked certificates %s: %w; copy its current "+
			"ca_crl.pem there",
			s.path, plainError(err))
	}

	read := func(s rootedPath) error { return o.readPuppetCerts(s, revoked) }
	return oldPart{"machines", "--certs", p.certs, site.puppetCerts, false, read}, nil
}

func (o *oldFunc) readPuppetCerts(s rootedPath, revoked revocations) error {
	var expired []string
	err := o.readCerts(s, puppetEnding, func(name string, cert *x509.Certificate) bool {
		serials, hasList := revoked[cert.Issuer.String()]
		switch {
		case !hasList:
			o.miss("machines", name, "puppet_crl has no list of its CA, %.80q, so it may be revoked", cert.Issuer)
			return false
		case serials[cert.SerialNumber.String()]:
			o.leave("machines", name, "Puppet has revoked its certificate")
			return false
		case time.Now().After(cert.NotAfter):
			expired = append(expired, name)
		}
		return true
	})
	if len(expired) > 0 {
		o.note(didDiffer, "machines", target.Fold(expired), "Func no longer called them, because their certificates "+
			"have expired; here they can enrol")
	}
	return err
}

// revocations has the revoked serial numbers of each issuer.
type revocations map[string]map[string]bool

func readRevocations(s rootedPath) (revocations, error) {
	text, err := s.read("")
	if err != nil {
		return nil, err
	}
	return parseRevocations(text)
}

// parseRevocations reads one CRL, or those of a chain of CAs.
func parseRevocations(text []byte) (revocations, error) {
	revoked := make(revocations)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, err
		}
		issuer := list.Issuer.String()
		if revoked[issuer] == nil {
			revoked[issuer] = make(map[string]bool)
		}
		for _, entry := range list.RevokedCertificateEntries {
			revoked[issuer][entry.SerialNumber.String()] = true
		}
	}
	if len(revoked) == 0 {
		return nil, errors.New("it does not contain a CRL")
	}
	return revoked, nil
}
