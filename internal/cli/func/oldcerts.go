package funccmd

import (
	"crypto/md5" //nolint:gosec // the hash that OpenSSL gave names before 1.0; nothing is proved by it
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/pki"
	"dominion/target"
)

// groupsQuery writes the groups of Func's database as its file has them.
const groupsQuery = "SELECT '[' || g.name || ']' || char(10) || 'host = ' || group_concat(h.name) FROM groups g JOIN hosts h ON h.group_id = g.id GROUP BY g.id"

// oldSite is what the configuration of an old overlord says about its files, by paths
// below its /.
type oldSite struct {
	certs    []string // directories with certificates, the first one that of certmaster
	ending   string   // of their files
	requests []string // directories with requests that wait
	database string   // with the groups; empty: they are in a file
}

// site reads the configuration. What is missing in it is as it was by default.
func (p oldPlaces) site() oldSite {
	s := oldSite{certs: []string{"var/lib/certmaster/certmaster/certs"}, ending: ".cert", requests: []string{"var/lib/certmaster/certmaster/csrs"}}
	peers, database, sqlite := "var/lib/certmaster/peers", "var/lib/certmaster/groups.db", false
	for _, opt := range p.options("etc/certmaster/certmaster.conf") {
		main := opt.Section == "main"
		switch at := strings.TrimPrefix(path.Clean("/"+opt.Value), "/"); {
		case opt.Value == "" || !main && !strings.HasPrefix(opt.Section, "ca:"): // some had several CAs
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
		case opt.Key == "peering" && slices.Contains([]string{"0", "no", "false"}, strings.ToLower(opt.Value)):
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
		case opt.Key == "group_db":
			database = strings.TrimPrefix(path.Clean("/"+opt.Value), "/")
		}
	}
	if sqlite {
		s.database = path.Join(p.root, database)
	}
	return s
}

// options reads a file of the configuration, which may be missing.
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

// readCerts takes the names of a directory's certificates, which was how Func knew its
// machines, and how access lists call them.
func (o *oldFunc) readCerts(s spot, ending string) error {
	names, err := s.names(ending)
	for _, n := range names {
		name, err := call.ParseName(n)
		if err != nil {
			o.leave("machines", n, "%v; %s", err, anew(n))
			continue
		}
		text, err := s.read(n + ending)
		if err == nil {
			err = o.learn(n, name, text)
		}
		if err != nil {
			o.leave("machines", n, "%s: %v; if there is such a machine: dominion token create --name %s", n+ending, plainError(err), name)
			continue
		}
		if was, had := o.spelt[name]; had && was != n {
			o.leave("machines", n, "capitals make no other name here: it is %s", name)
		}
		o.spelt[name] = n
		o.machines = append(o.machines, name)
	}
	o.machines = sortedOnce(o.machines)
	return err
}

// anew says how a machine whose name is none here comes in all the same.
func anew(old string) string {
	name, err := call.ParseName(strings.ReplaceAll(old, "_", "-"))
	if err != nil {
		return "enrol it by another name: dominion token create --name NAME"
	}
	return "enrol it by another name, such as: dominion token create --name " + name
}

// learn notes how access lists call a machine by its certificate. File is what certmaster
// made of the CN.
func (o *oldFunc) learn(file, name string, text []byte) error {
	block, _ := pem.Decode(text)
	if block == nil || block.Type != "CERTIFICATE" {
		return errors.New("it holds no certificate")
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

// readRequests names those that nobody let in there. They are not let in here either.
func (o *oldFunc) readRequests(s spot) error {
	names, err := s.names(".csr")
	var waiting []string
	for _, n := range names {
		if name, err := call.ParseName(n); err != nil {
			o.leave("machines", n, "nobody had signed its request, and %v", err)
		} else if _, had := slices.BinarySearch(o.machines, name); !had {
			waiting = append(waiting, name)
		}
	}
	if len(waiting) > 0 {
		o.leave("machines", target.Fold(waiting), "nobody had signed their requests; for those that you know: dominion token create --name NAME")
	}
	return err
}
