package funccmd

import (
	"crypto/md5" //nolint:gosec // OpenSSL's name hash before 1.0; not used for security
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// listMachineParts returns the directories by which Func knew its machines, the main one first.
func (o *oldFunc) listMachineParts(p oldPlaces, site oldSite) ([]oldPart, error) {
	certs := func(s rootedPath) error { return o.readCerts(s, site.ending, nil) }
	all := slices.Concat(site.certs, site.requests)
	switch {
	case hasPuppetCerts(p, site):
		o.ignore("the machines are those of Puppet's CA", all...)
		part, err := o.openPuppetPart(p, site)
		return []oldPart{part}, err
	case p.certs != "":
		o.ignore("--certs replaces it", all...)
		return []oldPart{{"machines", "--certs", p.certs, site.certs[0], false, certs}}, nil
	}

	var parts []oldPart
	for i, dir := range site.certs {
		parts = append(parts, oldPart{"machines", "--certs", "", dir, i > 0, certs})
	}
	for _, dir := range site.requests {
		parts = append(parts, oldPart{"machines", "", "", dir, true, o.readRequests})
	}
	return parts, nil
}

// readCerts reads a directory of certificates. Func knew its machines by these files, and access lists
// name the machines by their certificates. admit, unless it is nil, reports the ones that it refuses.
func (o *oldFunc) readCerts(s rootedPath, ending string, admit func(string, *x509.Certificate) bool) error {
	names, err := s.names(ending)
	for _, n := range names {
		cert, certErr := readCert(s, n+ending)
		if certErr == nil && admit != nil && !admit(n, cert) {
			continue
		}
		name, err := call.ParseName(n)
		if err != nil {
			o.miss("machines", n, "%v; %s", err, renameHint(n))
			continue
		}
		if certErr == nil {
			certErr = o.addCallerHashes(n, name, cert)
		}
		if certErr != nil {
			o.miss("machines", n, "%s: %v; if this machine exists, run: dominion token create --name %s",
				n+ending, plainError(certErr), name)
			continue
		}
		if was, had := o.spelt[name]; had && was != n {
			o.note(didDiffer, "machines", n, "machine names are case-insensitive in Dominion, so it becomes %s", name)
		}
		o.spelt[name] = n
		o.machines = append(o.machines, name)
	}
	o.machines = nameset.Sort(o.machines)
	return err
}

func readCert(s rootedPath, file string) (*x509.Certificate, error) {
	text, err := s.read(file)
	if err != nil {
		return nil, err
	}
	return parseCert(text)
}

func parseCert(text []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(text)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, errors.New("it does not contain a certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// renameHint explains how to enrol a machine whose old name is invalid here.
func renameHint(old string) string {
	name, err := call.ParseName(strings.ReplaceAll(old, "_", "-"))
	if err != nil {
		return "enrol it under another name: dominion token create --name NAME"
	}
	return "enrol it under another name, such as: dominion token create --name " + name
}

// addCallerHashes records the CN-HASH forms by which access lists name the machine of a certificate. file is the
// file name that certmaster derived from the CN.
func (o *oldFunc) addCallerHashes(file, name string, cert *x509.Certificate) error {
	if cn := cert.Subject.CommonName; !strings.EqualFold(file, strings.NewReplacer("/", "", `\`, "").Replace(cn)) {
		return fmt.Errorf("it is the certificate of %.80q", cn)
	}
	hash, err := pki.NameHash(cert.RawSubject)
	if err != nil {
		return err
	}
	before := md5.Sum(cert.RawSubject) //nolint:gosec // see the import
	for _, h := range []uint32{hash, binary.LittleEndian.Uint32(before[:4])} {
		o.callers[strings.ToLower(fmt.Sprintf("%s-%d", cert.Subject.CommonName, h))] = name
	}
	return nil
}

// readRequests reports the requests that were never signed. They are not imported.
func (o *oldFunc) readRequests(s rootedPath) error {
	names, err := s.names(".csr")
	var waiting []string
	for _, n := range names {
		if name, err := call.ParseName(n); err != nil {
			o.leave("machines", n, "its certificate request was never signed, and %v", err)
		} else if _, had := slices.BinarySearch(o.machines, name); !had {
			waiting = append(waiting, name)
		}
	}
	if len(waiting) > 0 {
		o.leave("machines", target.Fold(waiting), "their certificate requests were never signed; to enrol one that "+
			"you recognise, run: dominion token create --name NAME")
	}
	return err
}
