package funccmd

import (
	"crypto/md5" //nolint:gosec // OpenSSL's name hash before 1.0; not used for security
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// groupsQuery dumps the groups in Func's database in the format of Func's groups file.
const groupsQuery = "SELECT '[' || g.name || ']' || char(10) || 'host = ' || group_concat(h.name) FROM groups g JOIN hosts h ON h.group_id = g.id GROUP BY g.id"

// oldSite lists an old overlord's files as its configuration names them, relative to its root.
type oldSite struct {
	certs    []string // certificate directories; the first is certmaster's
	ending   string   // extension of the certificate files
	requests []string // directories of pending requests
	database string   // the groups database; empty if groups are in a file
	down     string   // the list of machines that are not called
}

// site reads the old configuration. Missing keys get the defaults of Func and certmaster.
func (p oldPlaces) site() oldSite {
	s := oldSite{certs: []string{"var/lib/certmaster/certmaster/certs"}, ending: ".cert", requests: []string{"var/lib/certmaster/certmaster/csrs"}}
	s.down = "var/lib/func/hosts_down.lst"
	peers, database, sqlite := "var/lib/certmaster/peers", "var/lib/certmaster/groups.db", false
	for _, opt := range p.options("etc/certmaster/certmaster.conf") {
		main := opt.Section == "main"
		switch at := strings.TrimPrefix(path.Clean("/"+opt.Value), "/"); {
		case opt.Value == "" || !main && !strings.HasPrefix(opt.Section, "ca:"): // some sites had several CAs
		case opt.Key == "certroot" && main:
			s.certs[0] = at
		case opt.Key == "certroot":
			s.certs = append(s.certs, at)
		case opt.Key == "csrroot" && main:
			s.requests[0] = at
		case opt.Key == "csrroot":
			s.requests = append(s.requests, at)
		case opt.Key == "peerroot":
			peers = at
		case opt.Key == "peering" && slices.Contains([]string{"0", "no", "false", "off"}, strings.ToLower(opt.Value)):
			peers = ""
		case opt.Key == "cert_extension":
			s.ending = "." + opt.Value
		}
	}
	if peers != "" {
		s.certs = append(s.certs, peers)
	}
	for _, opt := range p.options("etc/func/overlord.conf") {
		switch {
		case opt.Section != "main" || opt.Value == "":
		case opt.Key == "backend":
			sqlite = opt.Value == "sqlite"
		case opt.Key == "host_down_list":
			s.down = strings.TrimPrefix(path.Clean("/"+opt.Value), "/")
		case opt.Key == "group_db":
			database = strings.TrimPrefix(path.Clean("/"+opt.Value), "/")
		}
	}
	if sqlite {
		s.database = path.Join(p.root, database)
	}
	return s
}

// options reads a configuration file, which may be missing.
func (p oldPlaces) options(name string) []iniOption {
	s, err := p.spot("", name)
	if err != nil {
		return nil
	}
	defer s.tree.Close()
	text, err := s.read("")
	if err != nil {
		return nil
	}
	options, _ := readINI(text)
	return options
}

// readCerts reads a directory of certificates. Func knew its machines by these files, and access lists
// name the machines by their certificates.
func (o *oldFunc) readCerts(s rootedPath, ending string) error {
	names, err := s.names(ending)
	for _, n := range names {
		name, err := call.ParseName(n)
		if err != nil {
			o.leave("machines", n, "%v; %s", err, renameHint(n))
			continue
		}
		text, err := s.read(n + ending)
		if err == nil {
			err = o.addCallerHashes(n, name, text)
		}
		if err != nil {
			o.leave("machines", n, "%s: %v; if this machine exists, run: dominion token create --name %s",
				n+ending, plainError(err), name)
			continue
		}
		if was, had := o.spelt[name]; had && was != n {
			o.leave("machines", n, "machine names are case-insensitive in Dominion, so it becomes %s", name)
		}
		o.spelt[name] = n
		o.machines = append(o.machines, name)
	}
	o.machines = nameset.Sort(o.machines)
	return err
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
func (o *oldFunc) addCallerHashes(file, name string, text []byte) error {
	block, _ := pem.Decode(text)
	if block == nil || block.Type != "CERTIFICATE" {
		return errors.New("it does not contain a certificate")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return err
	}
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
