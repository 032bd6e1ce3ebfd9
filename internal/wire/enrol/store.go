package enrol

import (
	"context"
	"crypto/sha256"
	"net/netip"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/label"
	"dominion/internal/trust/pki"
)

// Cert is a certificate that was granted.
type Cert struct {
	Identity    pki.Identity
	Serial      string // hex, lower case; the key of the row
	Fingerprint string // of its key, pki.Fingerprint
	DER         []byte // the leaf
	NotBefore   time.Time
	NotAfter    time.Time
	GrantedBy   string    // "token/1f0c22ab", "autosign/web*", "operator/alice", "renewal"
	Revoked     time.Time // zero: never
	Reason      string    // of the revocation
}

// Live reports whether the certificate is valid at now, or will be. One that was made while the clock was
// ahead is not valid yet, but has to be revoked like any other.
func (c *Cert) Live(now time.Time) bool { return c.Revoked.IsZero() && now.Before(c.NotAfter) }

// Early reports whether the certificate is not valid yet. No peer accepts it, so it must be replaced.
func (c *Cert) Early(now time.Time) bool { return now.Before(c.NotBefore) }

// Membership works out from an identity's certificates whether it belongs to the fleet. A machine belongs
// until it is removed, even if its certificates have expired. Removal revokes only the live certificates,
// so one that expired before a removal does not prove membership.
type Membership struct {
	last    Cert      // the unrevoked certificate that ends last
	newest  Cert      // the unrevoked certificate that starts last
	removed time.Time // time of the last revocation that was not a replacement
	begun   time.Time // start of the newest certificate so revoked, in case the clock was wrong at removed
}

// Add takes a certificate into account. The order does not matter.
func (m *Membership) Add(c Cert) {
	switch {
	case !c.Revoked.IsZero():
		if c.Reason != pki.Replaced {
			m.removed, m.begun = latest(m.removed, c.Revoked), latest(m.begun, c.NotBefore)
		}
		return
	case c.NotAfter.After(m.last.NotAfter) || c.NotAfter.Equal(m.last.NotAfter) && c.NotBefore.After(m.last.NotBefore):
		m.last = c
	}
	if c.NotBefore.After(m.newest.NotBefore) {
		m.newest = c
	}
}

// counts reports whether an unrevoked certificate proves membership.
func (m *Membership) counts(c Cert) bool {
	return c.NotAfter.After(m.removed) || c.NotBefore.After(m.begun)
}

// Cert returns the certificate that proves membership, preferably the one that ends last. ok is false if
// the identity is not a member.
func (m *Membership) Cert() (c Cert, ok bool) {
	if m.last.Serial == "" || m.counts(m.last) {
		return m.last, m.last.Serial != ""
	}
	return m.newest, m.counts(m.newest)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// membershipCerts returns all certificates that prove an identity's membership of the fleet.
func membershipCerts(certs []Cert) (out []Cert) {
	var m Membership
	for _, c := range certs {
		m.Add(c)
	}
	for _, c := range certs {
		if c.Revoked.IsZero() && m.counts(c) {
			out = append(out, c)
		}
	}
	return out
}

// Token is a stored join token, without its secret.
type Token struct {
	ID        string            // the first 8 hex digits of Hash
	Hash      [sha256.Size]byte // SHA-256 of the token's text
	Name      string            // pattern of the names it enrols
	Role      pki.Role
	Uses      uint64 // at least 1
	Used      uint64
	Created   time.Time
	CreatedBy string   // "operator/alice"
	Teams     []string // Teams are those of its maker's login. Only a new token has them.
	Expires   time.Time
	Replace   bool           // revokes the certificates that the name has under other keys
	Networks  []netip.Prefix // of the asking address; empty: any
	Labels    label.Set      // Each machine that it enrols gets them.
	Ephemeral time.Duration  // Its machines are retired when they are offline for so long. Zero means never.
	Pool      string         // Pool is the id of the first of the ephemeral tokens that succeed each other.
}

// Pending is a request that waits for an operator, or that an operator rejected. Several keys may ask for
// one name, so the key of the row is identity and fingerprint.
type Pending struct {
	Identity    pki.Identity
	Fingerprint string
	CSR         []byte     // DER
	Source      netip.Addr // invalid: not known
	First, Last time.Time  // times of asking; Last is exact to a minute
	Conflict    string     // why it needs a closer look; empty: no reason
	Rejected    bool
}

// Store keeps the state of a Registrar.
type Store interface {
	// Update runs fn in one transaction, at most once. If Update returns nil, all changes are durable. If
	// fn returns an error, nothing changes and Update returns that error.
	Update(ctx context.Context, fn func(tx Tx) error) error
}

// Tx is one transaction of a Store.
type Tx interface {
	CertTx
	TokenTx
	LabelTx
	PendingTx
	RecordTx
	OverlordTx
	NodeTx
	BindingTx
	EphemeralTx
}

// NodeTx keeps the approvals of nodes. An approved node gets a join token at each boot.
type NodeTx interface {
	// Approvals returns the nodes whose approval ends with an identity: a machine's own node, or
	// those that an operator approved and that have not booted since.
	Approvals(id pki.Identity) ([]string, error)
	// HoldNode withdraws a node's approval and ends its boot.
	HoldNode(name string) error
}

// OverlordTx keeps the data about other overlords.
type OverlordTx interface {
	// Overlords returns the sorted names of the overlords that have certificates, valid or not.
	Overlords() ([]string, error)
	// LogOwner returns the overlord that an audit log's id was certified for, or "".
	LogOwner(logID string) (overlord string, err error)
	SetLogOwner(logID, overlord string) error
	// Bound returns the binding of the overlord's key with this fingerprint, if it has one.
	Bound(fingerprint string) (b Bound, ok bool, err error)
	PutBound(fingerprint string, b Bound) error
	// Recovered returns the root's newest statement about a restored audit log, or nil.
	Recovered(logID string) (statement []byte, err error)
	PutRecovered(logID string, statement []byte) error
	// PutSub records an overlord that asked here directly, and so is a machine of this one. It is
	// idempotent.
	PutSub(name string) error
}

// Bound is the audit log and the place that an overlord's key is tied to from its first certificate on. A
// change needs a new admission.
type Bound struct {
	LogID string   `json:"log"`
	Via   []string `json:"via"` // the forwarders of its request, nearest first: its place in the fleet
}

// CertTx keeps certificates.
type CertTx interface {
	// Certs returns all certificates of an identity, the newest (NotBefore) first. It may omit those that
	// expired at least 90 days ago, except the last unrevoked one, and for each key the last one that was
	// revoked and not replaced.
	Certs(id pki.Identity) ([]Cert, error)
	// NamesOfKey returns the identities that have certificates for a key. It may also return others.
	NamesOfKey(fingerprint string) ([]pki.Identity, error)
	// HasSerial reports whether this overlord has granted a serial number, to others or to itself.
	HasSerial(serial string) (bool, error)
	// IsOwnKey reports whether a key is or was that of this overlord, of its CAs or of root on its host.
	IsOwnKey(fingerprint string) (bool, error)
	// RevokedCerts returns the revoked certificates that expire after the given time, in any order.
	RevokedCerts(after time.Time) ([]Cert, error)
	// PutCert adds a certificate, or replaces the one of that serial.
	PutCert(c Cert) error
}

// TokenTx keeps join tokens.
type TokenTx interface {
	Token(id string) (t Token, ok bool, err error)
	Tokens() ([]Token, error)
	// PutToken adds a token, or replaces the one of that id.
	PutToken(t Token) error
	// DeleteToken removes a token. A missing one is not an error.
	DeleteToken(id string) error
}

// PendingTx keeps requests that wait.
type PendingTx interface {
	Pending(id pki.Identity, fingerprint string) (p Pending, ok bool, err error)
	// PendingAll returns all requests, at most MaxPending, in any order.
	PendingAll() ([]Pending, error)
	// PutPending adds a request, or replaces the one of that identity and fingerprint.
	PutPending(p Pending) error
	// DeletePending removes a request. A missing one is not an error.
	DeletePending(id pki.Identity, fingerprint string) error
}

// RecordTx keeps the audit log and the revocation list.
type RecordTx interface {
	Audit(r *auditpb.Record) error
	// Revocations returns the newest signed list; empty: there is none yet.
	Revocations() ([]byte, error)
	PutRevocations(number uint64, signed []byte) error
}

// LabelTx gives machines the labels of their token.
type LabelTx interface {
	// AddLabels keeps the values of keys that the name has, because the holder of a token may choose the name.
	AddLabels(actor, machine string, set label.Set) error
}
