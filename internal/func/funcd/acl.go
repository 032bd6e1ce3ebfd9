package funcd

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

// Limits of access lists.
const (
	MaxACL   = 1 << 20 // bytes of one file
	maxLines = 10_000  // entries of one file
)

// ErrACL is wrapped by every error about a line of an access list.
var ErrACL = errors.New("bad line in an access list")

// Entry is one line of an access list: who may call what.
type Entry struct {
	Identity string   // a pattern, in lower case
	Methods  []string // patterns of names on the wire, without async.
}

// String returns the line again.
func (e Entry) String() string { return e.Identity + " = " + strings.Join(e.Methods, ", ") }

// ParseACL parses an access list in Func's format: lines of IDENTITY = METHOD[, METHOD…], with commas or
// blanks between methods. It skips blank lines and those that begin with #. A bad line grants nothing, but
// the other entries are still returned. The error joins one error for each bad line, and each wraps
// ErrACL.
func ParseACL(text []byte) ([]Entry, error) {
	if len(text) > MaxACL {
		return nil, fmt.Errorf("%w: the file is too large: %d bytes (the limit is %d)", ErrACL, len(text), MaxACL)
	}
	text, err := FileText(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrACL, err)
	}
	var entries []Entry
	var problems []error
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		if line[0] == '#' || strings.TrimSpace(line) == "" {
			continue
		}
		e, why := parseEntry(line)
		if why == "" && len(entries) == maxLines {
			why = fmt.Sprintf("too many entries (the limit is %d)", maxLines)
		}
		if why != "" {
			if problems = append(problems, fmt.Errorf("%w: line %d: %s", ErrACL, n, why)); len(problems) > 20 {
				break // enough to report; later lines grant nothing
			}
			continue
		}
		entries = append(entries, e)
	}
	return entries, errors.Join(problems...)
}

// FileText is input.Text for Func's files, in which a bad line leaves the others in force. So a NUL byte
// becomes U+FFFD, and spoils only its line.
func FileText(b []byte) ([]byte, error) {
	b, err := input.Decode(b)
	if err != nil {
		return nil, err
	}
	return input.Text(bytes.ReplaceAll(b, []byte{0}, []byte("\ufffd")))
}

// ParseLine parses one line of an access list that is not a comment. The error wraps ErrACL.
func ParseLine(line string) (Entry, error) {
	e, why := parseEntry(line)
	if why != "" {
		return Entry{}, fmt.Errorf("%w: %s", ErrACL, why)
	}
	return e, nil
}

func parseEntry(line string) (e Entry, why string) {
	who, what, ok := strings.Cut(line, "=")
	if !ok || strings.Contains(what, "=") {
		return e, "it is not IDENTITY = METHOD, METHOD, with one equals sign"
	}
	for _, c := range []byte(strings.TrimSpace(line)) {
		if (c < ' ' && c != '\t') || c > '~' {
			return e, "it has characters that are not plain ASCII"
		}
	}
	e.Identity = strings.ToLower(strings.TrimSpace(who))
	if e.Identity == "" || strings.ContainsAny(e.Identity, " \t,") {
		return e, fmt.Sprintf("%.60q is not an identity", who)
	}
	e.Methods = strings.FieldsFunc(what, func(r rune) bool { return r == ',' || r == ' ' || r >= '\t' && r <= '\r' })
	if len(e.Methods) == 0 {
		return e, "it names no method"
	}
	return e, ""
}

// Peer is the client of a connection, identified by its certificate.
type Peer struct {
	Identity pki.Identity
	Address  string // where the connection came from; for records

	hash  string              // CN-HASH, in lower case; empty for an operator
	certs []*x509.Certificate // as presented on the connection; nil: verified elsewhere
}

// NewPeer takes the identity from a verified certificate. A minion or overlord also gets Func's identity
// CN-HASH, but only if its CN equals its name, because the signing CA can write any CN. An operator gets
// none, because a CA for minions could give a machine the operator's name.
func NewPeer(v pki.Verified, address string) Peer {
	p := Peer{Identity: v.Identity, Address: address}
	if v.Identity.Role != pki.Operator {
		if h, err := CertHash(v.Leaf); err == nil && v.Leaf.Subject.CommonName == v.Identity.Name {
			p.hash = strings.ToLower(h)
		}
	}
	return p
}

// CertHash returns CN-HASH of a certificate, the hash in decimal.
func CertHash(cert *x509.Certificate) (string, error) {
	h, err := pki.NameHash(cert.RawSubject)
	if err != nil {
		return "", err
	}
	return cert.Subject.CommonName + "-" + strconv.FormatUint(uint64(h), 10), nil
}

// HashOf returns the CN-HASH that a machine of this name has in this fleet, under any CA. It returns false
// if the name is too long for a CN. Then only ROLE/NAME matches the machine.
func HashOf(name string) (string, bool) {
	subject := pki.LeafSubject(name)
	if subject.CommonName == "" {
		return "", false
	}
	raw, err := asn1.Marshal(subject.ToRDNSequence())
	if err != nil {
		return "", false
	}
	h, err := pki.NameHash(raw)
	return subject.CommonName + "-" + strconv.FormatUint(uint64(h), 10), err == nil
}

// String returns the identity: "minion/web2".
func (p Peer) String() string { return p.Identity.String() }

// is reports whether a pattern of an access list matches the peer. * matches everybody. A pattern with a
// slash is matched against ROLE/NAME, any other against CN-HASH.
func (p Peer) is(pattern string) bool {
	switch {
	case pattern == "*":
		return true
	case strings.Contains(pattern, "/"):
		return match(pattern, p.Identity.String())
	}
	return p.hash != "" && match(pattern, p.hash)
}

// Rules are parsed access lists. They are immutable.
type Rules struct{ entries []Entry }

// NewRules returns rules with these entries.
func NewRules(entries ...Entry) *Rules { return &Rules{entries} }

// Entries returns the lines. The caller must not change them.
func (r *Rules) Entries() []Entry { return r.entries }

// Allow reports whether any line matches both the peer and the method, by its full name without "async.".
// The default is to deny.
func (r *Rules) Allow(p Peer, method string) bool {
	for _, e := range r.entries {
		if !p.is(e.Identity) {
			continue
		}
		for _, m := range e.Methods {
			isSpecific := !policy.IsNamedInFull(method) || m == method || match(m, policy.RunsAnything)
			if isSpecific && match(m, method) {
				return true
			}
		}
	}
	return false
}

// Names reports whether any line names the peer.
func (r *Rules) Names(p Peer) bool {
	for _, e := range r.entries {
		if p.is(e.Identity) {
			return true
		}
	}
	return false
}
