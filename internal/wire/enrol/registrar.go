package enrol

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// Limits of the granting side.
const (
	MaxPending       = 1000               // requests held at a time
	MaxSource        = 50                 // of them from one source: an IPv4 address, or an IPv6 /64
	PendingLife      = 7 * 24 * time.Hour // after a machine last asked
	DefaultRetry     = 10 * time.Second   // after which a machine asks again
	MaxTokens        = 10_000             // tokens that have not expired
	MaxTokenUses     = 100_000
	MaxTokenLife     = 90 * 24 * time.Hour
	DefaultTokenLife = time.Hour

	maxPattern  = 32 << 10    // bytes of a pattern of names: some 1,000 names
	maxFrom     = 1 << 10     // bytes of the origin of a forwarded request
	maxBrief    = 1 << 10     // bytes of a pattern that is shown in full
	maxNetworks = 64          // of a token or rule
	maxLive     = 8           // keys of one identity with valid certificates; at this limit a renewal cannot add one
	lastEvery   = time.Minute // between writes of Pending.Last
)

// Rule is an autosign rule: it grants matching minions a certificate at once.
type Rule struct {
	Name     string         // pattern of names
	Networks []netip.Prefix // of the asking address; empty: any
}

// Config configures a Registrar.
type Config struct {
	Store    Store             // required
	RootCert *x509.Certificate // required
	Root     *pki.Authority    // nil without the root's key: operators and revocation lists wait
	Issuing  *pki.Authority    // required
	Overlord string            // this overlord's own name; empty: requests are not checked against it
	LogID    string            // of this overlord's own store; empty: as above

	// Relay forwards an overlord's request to the parent if the root's key is not here. Nil: such requests
	// are refused as Unavailable.
	Relay func(ctx context.Context, req Request) (Decision, error)
	// RootAway is set if another host of this overlord has the root's key. It tells the user which host
	// that is, and what to do.
	RootAway string
	// RenewAway asks that standby host to renew an operator's certificate with SignRenewal. All values are
	// DER. Nil: operators are renewed here, or not at all.
	RenewAway func(ctx context.Context, cert, csr []byte) (leaf []byte, err error)
	// ListAway asks that host to add entries to a signed list with SignList. Nil: there is no such host.
	ListAway func(ctx context.Context, signed []byte, entries []pki.Revoked) ([]byte, error)
	// RelayRevoke asks the host of the root's key, through the parent, to revoke certificates of this
	// overlord's machines. It signs and forwards the request, and returns the number of the list that
	// names them. Nil: Unavailable.
	RelayRevoke func(ctx context.Context, req pki.RevokeRequest) (number uint64, err error)
	// RootHost names the overlord that holds the root's key, if known; nil: this one.
	RootHost func() string

	// Banned returns why a name was revoked although the store has no certificate of it, or "". May be nil.
	Banned func(id pki.Identity) (reason string)

	// JudgeToken returns which right a token's maker has lost, or "". May be nil.
	JudgeToken func(tx Tx, t Token) (lost string, err error)
	// CheckAdmission returns an error while nobody may enrol or sign on. May be nil.
	CheckAdmission func() error

	// Glob compiles a pattern of names; required.
	Glob func(pattern string) (match func(name string) bool, err error)
	// OnRevoked is called after a revocation is durable, with the signed list, the parsed list, and the
	// identities whose sessions need a check. It must not block. Calls may come out of the order of their
	// list numbers. May be nil.
	OnRevoked func(signed []byte, list *pki.RevocationList, ids []pki.Identity)

	// OnUnlisted is OnRevoked for certificates that no signed list names yet. The owner of the Registrar
	// must refuse them, and call Relist until a list names them. May be nil.
	OnUnlisted func(entries []pki.Revoked, ids []pki.Identity)
	// OnRemoved is called before ApplyRemovals returns, once it has durably ended certificates of ids. The next
	// order must not name a machine that has none left. May be nil.
	OnRemoved func(ids []pki.Identity)
	// OnReplaced is called when the name of id has durably gone to another key, before that key gets its certificate.
	// It leaves out machines that get another key at each boot. May be nil.
	OnReplaced func(id pki.Identity)

	// OnGranted is called after a grant is durable, and again each time the certificate is fetched. For an
	// overlord it is called only if that overlord asked here directly. May be nil.
	OnGranted func(id pki.Identity)

	// OnReturned is called after a machine or overlord has replaced a certificate that had expired. It leaves out short
	// certificates that would still be valid with the usual life. May be nil.
	OnReturned func(ctx context.Context, id pki.Identity, expired time.Time)
	// Cutoffs returns the present ones. Nil means that there are none.
	Cutoffs func() Cutoffs
	// IsSiteBehind reports whether some sub-overlord may lack the newest revocation list. It is called during a
	// transaction. Nil means never.
	IsSiteBehind func() bool

	// Vacate retires the ephemeral machine with a name, if it has been offline long enough for a successor. It is not
	// called during a transaction. May be nil.
	Vacate func(ctx context.Context, name string) error
	// IsTakenBelow reports whether a new machine would take the name of one below a sub-overlord. Nil means never.
	IsTakenBelow func(name string, isEphemeral bool) bool

	// Life returns the lifetime of a certificate that this transaction grants to the named minion; nil, or
	// zero: pki.MinionLife.
	Life func(tx Tx, name string) (time.Duration, error)

	// Hooks runs a site's programs for machines; see package hook. Nil: there are none.
	Hooks hooks

	Retry time.Duration    // zero: DefaultRetry
	Now   func() time.Time // nil: time.Now
	// Look returns the time, and whether the clock is reliable enough to delete expired data; nil: it
	// always is.
	Look func() (now time.Time, sure bool)
	Log  *slog.Logger // nil: none
}

// Registrar grants certificates. It is safe for concurrent use. Its errors are *call.Error, except for
// failures of the store.
type Registrar struct {
	cfg     Config
	denials *audit.Meter
	refused refusals
	issuing atomic.Pointer[pki.Authority]
	root    atomic.Pointer[x509.Certificate] // cfg.RootCert, or its renewal
	parsed  atomic.Pointer[pki.SignedList]   // the last revocation list that was read
	storing chan struct{}                    // semaphore for requests that use the store

	invited   chan struct{}    // semaphore for the hooks of requests with a token
	strangers tokenlessLimiter // the same for requests without one

	listing sync.Mutex // held while another host signs the next list

	mu    sync.RWMutex
	rules []rule
}

type rule struct {
	Rule
	match func(string) bool
}

// New makes a registrar.
func New(cfg Config) (*Registrar, error) {
	switch {
	case cfg.Store == nil || cfg.RootCert == nil || cfg.Issuing == nil || cfg.Glob == nil:
		return nil, errors.New("set up enrolment: store, root, issuing CA and glob are required")
	case cfg.Root != nil && pki.Pin(cfg.Root.Cert) != pki.Pin(cfg.RootCert):
		return nil, errors.New("set up enrolment: the root key does not match the root certificate")
	}
	if err := cfg.Issuing.Cert.CheckSignatureFrom(cfg.RootCert); err != nil {
		return nil, fmt.Errorf("set up enrolment: the issuing CA is not signed by the root key: %w", err)
	}
	cfg.Retry = cmp.Or(cfg.Retry, DefaultRetry)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Look == nil {
		cfg.Look = func() (time.Time, bool) { return cfg.Now(), true }
	}
	if cfg.Cutoffs == nil {
		cfg.Cutoffs = func() Cutoffs { return Cutoffs{} }
	}
	if cfg.OnUnlisted == nil {
		cfg.OnUnlisted = func([]pki.Revoked, []pki.Identity) {}
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	r := &Registrar{cfg: cfg, denials: audit.NewMeter(cfg.Now), storing: make(chan struct{}, maxStoring), invited: make(chan struct{}, maxInvited)}
	r.strangers.places = make(chan struct{}, maxStrangers)
	r.issuing.Store(cfg.Issuing)
	r.root.Store(cfg.RootCert)
	return r, nil
}

// SetIssuing switches to a renewed issuing CA. Certificates of the previous one stay valid.
func (r *Registrar) SetIssuing(a *pki.Authority) { r.issuing.Store(a) }

// SetRoot switches to a renewed root with the same key. Later grants may last until its end.
func (r *Registrar) SetRoot(cert *x509.Certificate) { r.root.Store(cert) }

// rootAuthority returns the current root with its key. cfg.Root must not be nil.
func (r *Registrar) rootAuthority() *pki.Authority {
	return &pki.Authority{Cert: r.root.Load(), Key: r.cfg.Root.Key}
}

// SetAutosign replaces the rules. An error has code Invalid and leaves them unchanged.
func (r *Registrar) SetAutosign(rules []Rule) error {
	compiled := make([]rule, len(rules))
	for i, x := range rules {
		match, err := r.compile(x.Name, x.Networks)
		if err != nil {
			return fmt.Errorf("autosign rule %d: %w", i+1, err)
		}
		compiled[i] = rule{x, match}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rules = compiled
	return nil
}

func (r *Registrar) compile(pattern string, networks []netip.Prefix) (func(string) bool, error) {
	if pattern == "" || len(pattern) > maxPattern {
		return nil, call.Errorf(call.Invalid, "the pattern is %d bytes long; expected 1 to %d",
			len(pattern), maxPattern)
	}
	if len(networks) > maxNetworks {
		return nil, call.Errorf(call.Invalid, "too many networks: %d (the limit is %d)", len(networks), maxNetworks)
	}
	if !utf8.ValidString(pattern) {
		return nil, call.Errorf(call.Invalid, "pattern %q is not valid UTF-8", pattern)
	}
	match, err := r.cfg.Glob(pattern)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "pattern %q: %v", pattern, err)
	}
	return match, nil
}

// brief shortens a long pattern to its beginning and its digest, for records and answers.
func brief(pattern string) string {
	if len(pattern) <= maxBrief {
		return pattern
	}
	return fmt.Sprintf("%s… (%d bytes, sha256:%x)", strings.ToValidUTF8(pattern[:100], ""), len(pattern), sha256.Sum256([]byte(pattern)))
}

// autosign returns the rule that covers a minion, if one does.
func (r *Registrar) autosign(id pki.Identity, source netip.Addr) (string, bool) {
	if id.Role != pki.Minion {
		return "", false
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, x := range r.rules {
		if x.match(id.Name) && within(x.Networks, source) {
			return "autosign/" + brief(x.Name), true
		}
	}
	return "", false
}

// within reports whether an address is in one of the networks, or there are none.
func within(networks []netip.Prefix, addr netip.Addr) bool {
	for _, n := range networks {
		if n.Contains(addr.Unmap()) {
			return true
		}
	}
	return len(networks) == 0
}

// authority returns the CA that signs a role.
func (r *Registrar) authority(role pki.Role) (*pki.Authority, error) {
	if role == pki.Minion {
		a := r.issuing.Load()
		if r.cfg.Now().After(a.Cert.NotAfter) { // for example, a sub-overlord that was offline for years
			return nil, call.Errorf(call.Unavailable, "the issuing CA of this overlord expired on %s; "+
				"it is requesting a new one; on the host with the root key, see: dominion cert pending",
				day(a.Cert.NotAfter))
		}
		return a, nil
	}
	if r.cfg.Root == nil {
		return nil, r.noRoot("issue a certificate to an " + string(role))
	}
	return r.rootAuthority(), nil
}

// noRoot returns an error that tells the user where the root's key is.
func (r *Registrar) noRoot(why string) error {
	if r.cfg.RootAway != "" {
		return call.Errorf(call.Unavailable, "cannot %s here: the root key is on %s", why, r.cfg.RootAway)
	}
	if host := r.rootHost(); host != "" {
		return call.Errorf(call.Unavailable, "cannot %s here: the root key is on overlord/%s; do it there", why, host)
	}
	return call.Errorf(call.Unavailable, "cannot %s: the root key is not on this overlord", why)
}

// rootHost names the overlord that holds the root's key, or returns "" if that is not known.
func (r *Registrar) rootHost() string {
	if r.cfg.RootHost != nil {
		return r.cfg.RootHost()
	}
	return r.cfg.Overlord
}

// chain returns the chain to serve for a leaf: leaf, issuing CA if any, root.
func (r *Registrar) chain(role pki.Role, leaf []byte) [][]byte {
	if role == pki.Minion {
		return [][]byte{leaf, r.issuing.Load().Cert.Raw, r.root.Load().Raw}
	}
	return [][]byte{leaf, r.root.Load().Raw}
}

// grant signs a leaf, stores it and writes the audit record.
func (r *Registrar) grant(tx Tx, t pki.Template, by, actor, action string) (Cert, error) {
	a, err := r.authority(t.Identity.Role)
	if err != nil {
		return Cert{}, err
	}
	if t.Identity.Role != pki.Operator && t.DNS == nil {
		t.DNS = []string{t.Identity.Name}
	}
	if t.Identity.Role == pki.Minion {
		if err := r.markEphemeral(tx, &t, by, action == "renewed"); err != nil {
			return Cert{}, err
		}
	}
	if t.Identity.Role == pki.Minion && r.cfg.Life != nil && t.Life == 0 {
		if t.Life, err = r.cfg.Life(tx, t.Identity.Name); err != nil {
			return Cert{}, err
		}
	}
	leaf, err := a.Sign(t, r.cfg.Now())
	if err != nil {
		return Cert{}, err
	}
	return r.keepLeaf(tx, t.Identity, leaf, by, actor, action)
}

// keepLeaf stores a signed certificate and writes the audit record.
func (r *Registrar) keepLeaf(tx Tx, id pki.Identity, leaf *x509.Certificate, by, actor, action string) (Cert, error) {
	c := certRow(id, leaf, by)
	if err := tx.PutCert(c); err != nil {
		return Cert{}, err
	}
	return c, r.recordLeaf(tx, id, leaf, by, actor, action)
}

func (r *Registrar) recordLeaf(tx Tx, id pki.Identity, leaf *x509.Certificate, by, actor, action string) error {
	c, sum := certRow(id, leaf, by), sha256.Sum256(leaf.Raw)
	return r.record(tx, actor, action, id, sum[:],
		fmt.Sprintf("serial %s, key %s, until %s, by %s", c.Serial, c.Fingerprint, c.NotAfter.UTC().Format(time.RFC3339), by))
}

func certRow(id pki.Identity, leaf *x509.Certificate, by string) Cert {
	return Cert{
		Identity: id, Serial: leaf.SerialNumber.Text(16), Fingerprint: pki.FingerprintOf(leaf), DER: leaf.Raw,
		NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter, GrantedBy: by,
	}
}

// record appends to the audit log.
func (r *Registrar) record(tx Tx, actor, action string, id pki.Identity, digest []byte, detail string) error {
	return tx.Audit(&auditpb.Record{
		TimeMs: r.cfg.Now().UnixMilli(), Actor: actor, Action: action, Subject: subject(id), Digest: digest, Detail: detail,
	})
}

// subject returns an identity as the audit log names it: a minion without its role.
func subject(id pki.Identity) string {
	if id.Role == pki.Minion {
		return id.Name
	}
	return id.String()
}

// Issue signs a leaf for the overlord's own use, such as its server certificate or its local operator. It
// returns the chain to serve.
func (r *Registrar) Issue(ctx context.Context, actor string, t pki.Template) (chain [][]byte, err error) {
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		c, err := r.grant(tx, t, actor, actor, "enrolled")
		chain = r.chain(t.Identity.Role, c.DER)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("issue certificate of %s: %w", t.Identity, err)
	}
	return chain, nil
}

// Revocations returns the newest signed list; empty: nothing was revoked yet.
func (r *Registrar) Revocations(ctx context.Context) (signed []byte, err error) {
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		signed, err = tx.Revocations()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read revocation list: %w", err)
	}
	return signed, nil
}

// from describes the source of a request for audit records.
func from(a netip.Addr) string {
	if !a.IsValid() {
		return "an unknown address"
	}
	return a.String()
}

func (r *Registrar) notifyReplaced(id pki.Identity) {
	if r.cfg.OnReplaced != nil {
		r.cfg.OnReplaced(id)
	}
}

func (r *Registrar) notifyGranted(id pki.Identity) {
	if r.cfg.OnGranted != nil {
		r.cfg.OnGranted(id)
	}
}
