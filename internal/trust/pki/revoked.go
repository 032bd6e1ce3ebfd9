package pki

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/canonical"
	"dominion/api/fleetpb"
	"dominion/internal/text/truncate"
)

// Limits of a revocation list. A full one fits, in base64, into the arguments
// of one call, which are at most 512 KiB.
const (
	MaxRevocations = 380 << 10 // bytes of a signed list
	MaxReason      = 256       // bytes of the reason of one entry
	maxSerial      = 20        // bytes (RFC 5280, section 4.1.2.2)

	// RevokedKept is how long an entry is kept after its certificate expires. A machine whose clock is
	// behind may still accept the certificate during that time.
	RevokedKept = day
)

// Replaced is the reason of an entry that has none: another certificate replaced this one.
const Replaced = "replaced"

var (
	// ErrRevocations is wrapped by every error about a malformed revocation list.
	ErrRevocations = errors.New("bad revocation list")
	// ErrOlder is wrapped when a list is older than the current one.
	ErrOlder = errors.New("the revocation list is outdated")
	// ErrFull is wrapped when a list would be larger than MaxRevocations.
	ErrFull = errors.New("the revocation list is full")
)

// Revoked is one entry of a revocation list.
type Revoked struct {
	Serial   []byte            // big endian, at most 20 bytes
	Identity string            // "minion/web1"; empty in the short form
	Key      [sha256.Size]byte // of the SubjectPublicKeyInfo: refuses every certificate of that key; zero: only the serial counts
	NotAfter time.Time         // the entry is dropped RevokedKept after it
	Reason   string            // at most 256 bytes; empty means Replaced
}

// Revoke returns the entry that refuses a certificate and every other of its key.
func Revoke(cert *x509.Certificate, reason string) Revoked {
	r := RevokeSerial(cert)
	r.Key = sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	r.Reason = truncate.Bytes(reason, MaxReason)
	if id, err := IdentityOf(cert); err == nil {
		r.Identity = id.String()
	}
	return r
}

// RevokeSerial returns the short entry, of some 30 bytes, that refuses one
// certificate because another took its place.
func RevokeSerial(cert *x509.Certificate) Revoked {
	return Revoked{Serial: cert.SerialNumber.Bytes(), NotAfter: cert.NotAfter}
}

// RevocationList lists revoked certificates. It is immutable, so it may be shared. A nil list is empty.
type RevocationList struct {
	number  uint64
	issued  time.Time
	entries []Revoked // sorted by serial
	serials map[string]int
	keys    map[[sha256.Size]byte]int
}

// NewRevocations returns the empty list, number zero.
func NewRevocations() *RevocationList { return &RevocationList{} }

// Number grows by one with each change; zero is the list that was never changed.
func (l *RevocationList) Number() uint64 {
	if l == nil {
		return 0
	}
	return l.number
}

// Issued returns the time at which the list was made.
func (l *RevocationList) Issued() time.Time {
	if l == nil {
		return time.Time{}
	}
	return l.issued
}

// Entries returns all entries, sorted by serial; the caller must not change them.
func (l *RevocationList) Entries() []Revoked {
	if l == nil {
		return nil
	}
	return l.entries
}

// Add returns a list with the next number and the entries added. An entry replaces an existing one of the
// same serial. Only Prune removes entries.
func (l *RevocationList) Add(now time.Time, entries ...Revoked) *RevocationList {
	all := slices.Concat(entries, l.Entries())
	slices.SortStableFunc(all, func(a, b Revoked) int { return bytes.Compare(a.Serial, b.Serial) })
	all = slices.CompactFunc(all, func(a, b Revoked) bool { return bytes.Equal(a.Serial, b.Serial) })
	next := &RevocationList{number: l.Number() + 1, issued: now, entries: all}
	next.index()
	return next
}

// Prune is Add, but also drops the entries that have expired at now. It returns l itself if nothing
// changes. The caller must be sure of now: a clock that is ahead would readmit every revoked certificate.
func (l *RevocationList) Prune(now time.Time, entries ...Revoked) *RevocationList {
	if len(entries) == 0 && !slices.ContainsFunc(l.Entries(), func(r Revoked) bool { return r.over(now) }) {
		return l
	}
	next := l.Add(now, entries...)
	next.entries = slices.DeleteFunc(next.entries, func(r Revoked) bool { return r.over(now) })
	next.index()
	return next
}

// over reports whether the certificate has expired even for a clock that is behind.
func (r *Revoked) over(now time.Time) bool { return r.NotAfter.Add(RevokedKept).Before(now) }

func (l *RevocationList) index() {
	l.serials = make(map[string]int, len(l.entries))
	l.keys = make(map[[sha256.Size]byte]int)
	for i, r := range l.entries {
		l.serials[string(r.Serial)] = i
		if r.Key != [sha256.Size]byte{} {
			l.keys[r.Key] = i
		}
	}
}

// Revoked reports whether one of the certificates is on the list, and why. Pass the issuing CA too:
// revoking it revokes its minions.
func (l *RevocationList) Revoked(certs ...*x509.Certificate) (reason string, revoked bool) {
	if l == nil || len(l.entries) == 0 {
		return "", false
	}
	for _, cert := range certs {
		i, ok := l.serials[string(cert.SerialNumber.Bytes())]
		if !ok && len(l.keys) > 0 {
			i, ok = l.keys[sha256.Sum256(cert.RawSubjectPublicKeyInfo)]
		}
		if ok {
			return cmp.Or(l.entries[i].Reason, Replaced), true
		}
	}
	return "", false
}

// Names reports whether the list has this serial. It does not consider revoked keys.
func (l *RevocationList) Names(serial []byte) bool {
	if l == nil {
		return false
	}
	_, ok := l.serials[string(serial)]
	return ok
}

// FindSerial returns the entry of a serial number.
func (l *RevocationList) FindSerial(serial []byte) (_ Revoked, isListed bool) {
	if !l.Names(serial) {
		return Revoked{}, false
	}
	return l.entries[l.serials[string(serial)]], true
}

// ParseFingerprint returns the digest of a key. It accepts only what Fingerprint writes.
func ParseFingerprint(fingerprint string) (digest [sha256.Size]byte, isValid bool) {
	decoded, _ := hex.DecodeString(strings.TrimPrefix(fingerprint, pinPrefix)) // The comparison notices an error.
	copy(digest[:], decoded)
	return digest, fingerprint == pinPrefix+hex.EncodeToString(digest[:]) && digest != [sha256.Size]byte{}
}

// FindKey returns the entry that refuses the key with a fingerprint.
func (l *RevocationList) FindKey(fingerprint string) (_ Revoked, isListed bool) {
	digest, isValid := ParseFingerprint(fingerprint)
	if l == nil || !isValid {
		return Revoked{}, false
	}
	at, isListed := l.keys[digest]
	if !isListed {
		return Revoked{}, false
	}
	return l.entries[at], true
}

// Accept parses a signed list and returns it if it is newer than l. It returns l for a list of the same
// number, and an error that wraps ErrOlder for an older one.
func (l *RevocationList) Accept(root *x509.Certificate, signed []byte) (*RevocationList, error) {
	got, err := ParseRevocations(root, signed)
	if err != nil {
		return nil, err
	}
	switch {
	case got.number < l.Number():
		return nil, fmt.Errorf("%w: received number %d, but the current one is %d", ErrOlder, got.number, l.Number())
	case got.number == l.Number():
		return l, nil
	}
	return got, nil
}

// SignRevocations signs a list for minions and clients. The error wraps ErrFull
// when it is too large.
func SignRevocations(root *Authority, l *RevocationList) ([]byte, error) {
	body, err := l.marshal()
	if err != nil {
		return nil, fmt.Errorf("sign revocation list: %w", err)
	}
	signed, err := SignStatement(root, RevokedPrefix, body)
	if err != nil {
		return nil, err
	}
	if len(signed) > MaxRevocations {
		return nil, fmt.Errorf("sign revocation list: %w: its %d entries need %d bytes (the limit is %d)",
			ErrFull, len(l.Entries()), len(signed), MaxRevocations)
	}
	return signed, nil
}

func (l *RevocationList) marshal() ([]byte, error) {
	p := &fleetpb.RevocationList{Number: l.Number(), Entries: make([]*fleetpb.Revoked, len(l.Entries()))}
	if !l.Issued().IsZero() {
		p.IssuedAtMs = l.Issued().UnixMilli()
	}
	for i, r := range l.Entries() {
		p.Entries[i] = &fleetpb.Revoked{Serial: r.Serial, Identity: r.Identity, NotAfterMs: r.NotAfter.UnixMilli(), Reason: r.Reason}
		if r.Key != [sha256.Size]byte{} {
			p.Entries[i].KeySha256 = r.Key[:]
		}
	}
	return canonical.Marshal(p)
}

// ParseRevocations checks and reads what SignRevocations wrote. Every error
// wraps ErrRevocations.
func ParseRevocations(root *x509.Certificate, signed []byte) (*RevocationList, error) {
	if len(signed) > MaxRevocations {
		return nil, fmt.Errorf("%w: too large: %d bytes (the limit is %d)", ErrRevocations, len(signed), MaxRevocations)
	}
	body, err := OpenStatement(root, RevokedPrefix, signed)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRevocations, err)
	}
	l, err := parseList(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRevocations, err)
	}
	return l, nil
}

func parseList(body []byte) (*RevocationList, error) {
	var p fleetpb.RevocationList
	if err := canonical.Unmarshal(body, &p); err != nil {
		return nil, err
	}
	if p.IssuedAtMs < 0 {
		return nil, fmt.Errorf("the issue time is negative (%d ms)", p.IssuedAtMs)
	}
	l := &RevocationList{number: p.Number, entries: make([]Revoked, len(p.Entries))}
	if p.IssuedAtMs != 0 {
		l.issued = time.UnixMilli(p.IssuedAtMs)
	}
	for i, e := range p.Entries {
		r := Revoked{Serial: e.Serial, Identity: e.Identity, NotAfter: time.UnixMilli(e.NotAfterMs), Reason: e.Reason}
		if n := len(r.Serial); n == 0 || n > maxSerial || r.Serial[0] == 0 {
			return nil, fmt.Errorf("entry %d: serial %.50x", i, r.Serial)
		}
		if i > 0 && bytes.Compare(l.entries[i-1].Serial, r.Serial) >= 0 {
			return nil, fmt.Errorf("entry %d is out of order", i)
		}
		if r.Identity != "" {
			if _, err := ParseIdentity(r.Identity); err != nil {
				return nil, fmt.Errorf("entry %d: %w", i, err)
			}
		}
		if len(r.Reason) > MaxReason {
			return nil, fmt.Errorf("entry %d: the reason is too long (%d bytes)", i, len(r.Reason))
		}
		switch len(e.KeySha256) {
		case 0:
		case sha256.Size:
			copy(r.Key[:], e.KeySha256)
			if r.Key == [sha256.Size]byte{} {
				return nil, fmt.Errorf("entry %d: the key digest is all zeros", i)
			}
		default:
			return nil, fmt.Errorf("entry %d: the key digest has an invalid length (%d bytes)", i, len(e.KeySha256))
		}
		l.entries[i] = r
	}
	l.index()
	return l, nil
}
