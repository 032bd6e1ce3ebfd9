package enrol

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/errkind"
	"dominion/internal/trust/pki"
)

// Request is a machine's or a person's request for a certificate.
type Request struct {
	CSR    []byte // PKCS#10, DER, at most 8 KiB
	Role   string // must be the role of the CSR's URI
	Token  string // empty: none
	Source netip.Addr
	// Overlord holds what an overlord needs beside its certificate. Its CSR field is ignored. It is
	// required for the role overlord, and nil otherwise.
	Overlord *pki.OverlordRequest
	// Via names the overlords that forwarded the request, nearest to the requester first. Source is then
	// the address of the last one. Empty: the request came directly.
	Via []string
	// From is the origin that the first of Via claims; untrusted text.
	From string
	// Renew asks for a fresh certificate for a key that has one; overlords only.
	Renew bool
}

// State is the state of a request.
type State int

// The states of a request.
const (
	StateWaiting  State = iota + 1 // for an operator; ask again after Decision.Retry
	StateGranted                   // Decision.Chain is the certificate
	StateRejected                  // Decision.Detail says why
)

// Decision answers a Request.
type Decision struct {
	State       State
	Identity    pki.Identity
	Chain       [][]byte // DER: leaf, issuing CA if any, root
	Detail      string   // for people
	Retry       time.Duration
	Revocations []byte // the signed list; empty: none yet
	Fingerprint string // of the request's key
	Issuing     []byte // overlords: the issuing CA, DER
	LogKey      []byte // overlords: the root's statement about the log key
	RootHost    string // overlords: the host of the root's key

	kind errkind.Kind // kind is that of a rejection, and mostly empty.
}

// asking is one request while it is being decided.
type asking struct {
	pki.Request
	fingerprint string
	token       string
	source      netip.Addr
	certs       []Cert        // of the identity, newest first
	taken       string        // why the name is unavailable to any request; empty: it is available
	twin        *pki.Identity // This other identity has the key, and is the reason in taken.
	banned      *Cert         // The key was revoked with this certificate, under another name or at another overlord.
	replaces    bool          // It takes the name from a key that outlasts a boot.
	isBoot      bool          // isBoot reports whether its token is that of a network boot.
	over        *overlordAsk
	hooks       hookAnswers
	by          string // the authority for the grant; empty: not granted, or granted earlier
	refused     string // refusalKey of a recorded refusal; empty: none

	expired time.Time // expired is when the certificate of a returning member had expired, or zero.

	ephemeral        EphemeralMachine // ephemeral is the record of the name, or zero.
	takesName        bool             // takesName reports whether it succeeds a retired machine of its token's pool.
	awaitsName       bool             // awaitsName reports whether it will once that machine is gone.
	hasAskedToVacate bool
}

// outcome is the result of one transaction about a request.
type outcome struct {
	decision Decision
	revoked  *revoking // by a token that replaces
	refusal  error     // returned to the requester after the transaction that records it
}

// Request decides a request for a certificate. Codes: Invalid for a malformed request, Denied for a token
// that does not fit, Busy when too many wait, Unavailable if the root's key is needed and absent.
func (r *Registrar) Request(ctx context.Context, req Request) (Decision, error) {
	a, err := r.check(req)
	if err != nil {
		return Decision{}, err
	}
	switch {
	case r.cfg.Root != nil || a.Identity.Role == pki.Minion:
	case r.cfg.RootAway != "":
		return Decision{}, r.noRoot("issue a certificate to an " + string(a.Identity.Role))
	case a.over != nil:
		return r.relay(ctx, a, req)
	case r.cfg.Relay != nil: // a sub-overlord must not see a token that makes an operator
		return Decision{}, call.Errorf(call.Denied, "operators cannot log in at a sub-overlord: the root key is on "+
			"overlord/%s; log in there, and the certificate will be valid here too", r.rootHost())
	}
	defer func() {
		if a.hooks.leave != nil {
			a.hooks.leave()
		}
	}()
	o, err := r.settleWithVacancy(ctx, a)
	if err != nil {
		return Decision{}, fmt.Errorf("decide about %s: %w", a.Identity, err)
	}
	if o.refusal != nil {
		return Decision{}, o.refusal
	}
	r.announce(o.revoked)
	d := o.decision
	if d.State == StateGranted && a.replaces {
		r.notifyReplaced(a.Identity)
	}
	d.Identity, d.Fingerprint = a.Identity, a.fingerprint
	if a.over != nil {
		d.RootHost = r.rootHost()
	}
	if d.State == StateGranted && (a.over == nil || len(a.over.via) == 0) {
		r.notifyGranted(a.Identity)
	}
	if !a.expired.IsZero() && r.cfg.OnReturned != nil {
		r.cfg.OnReturned(ctx, a.Identity, a.expired)
	}
	if o.revoked != nil && a.isBoot && r.cfg.RelayRevoke != nil {
		r.listNow(ctx, a.by, o.revoked.names)
	}
	r.follow(ctx, a, d)
	return d, nil
}

// once decides a request in one transaction.
func (r *Registrar) once(ctx context.Context, a *asking) (o outcome, err error) {
	done, err := r.acquireStoreSlot(ctx)
	if err != nil {
		return outcome{}, err
	}
	defer done()
	err = r.update(ctx, func(tx Tx) error {
		o = outcome{}
		err := r.loadNameState(tx, a)
		if err != nil {
			return err
		}
		if a.over != nil && a.over.renew {
			o.decision, err = r.renewOverlord(tx, a)
		} else {
			o.decision, o.revoked, o.refusal, err = r.decide(tx, a)
		}
		if err != nil {
			return err
		}
		if a.over != nil && o.decision.State == StateGranted {
			if err := r.complete(tx, a, &o.decision); err != nil {
				return err
			}
		}
		o.decision.Revocations, err = tx.Revocations()
		return err
	})
	if err == nil {
		r.recorded(a)
	}
	return o, err
}

// acquireStoreSlot waits for one of the maxStoring slots.
func (r *Registrar) acquireStoreSlot(ctx context.Context) (done func(), err error) {
	select {
	case r.storing <- struct{}{}:
		return func() { <-r.storing }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// loadNameState loads a.certs and a.taken from the store.
func (r *Registrar) loadNameState(tx Tx, a *asking) (err error) {
	if a.certs, err = tx.Certs(a.Identity); err != nil {
		return err
	}
	if a.ephemeral = (EphemeralMachine{}); a.Identity.Role == pki.Minion && len(a.certs) > 0 {
		if a.ephemeral, _, err = tx.EphemeralMachine(a.Identity.Name); err != nil {
			return err
		}
	}
	if a.taken, err = r.taken(tx, a.Identity); err != nil {
		return err
	}
	return r.loadKeyState(tx, a)
}

// check validates a request without the store, the cheapest tests first.
func (r *Registrar) check(req Request) (*asking, error) {
	switch role := pki.Role(req.Role); {
	case len(req.CSR) == 0 || len(req.CSR) > pki.MaxRequest:
		return nil, call.Errorf(call.Invalid, "the certificate request is %d bytes long; expected 1 to %d",
			len(req.CSR), pki.MaxRequest)
	case !role.Valid():
		return nil, call.Errorf(call.Invalid, "%.40q is not a valid role; use minion, operator or overlord", req.Role)
	case (role == pki.Overlord) != (req.Overlord != nil):
		return nil, call.Errorf(call.Invalid, "only an overlord may request an issuing CA and a log key, and it "+
			"must request both")
	case req.Token != "" && len(req.Token) != tokenLen:
		return nil, errToken
	}
	if req.Overlord != nil {
		return checkOverlord(req)
	}
	csr, err := pki.ParseRequest(req.CSR)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if string(csr.Identity.Role) != req.Role {
		return nil, call.Errorf(call.Invalid, "the request is for the role %s, but its certificate request is for "+
			"the role %s", req.Role, csr.Identity.Role)
	}
	return &asking{Request: csr, fingerprint: pki.Fingerprint(csr.PublicKey), token: req.Token, source: req.Source.Unmap().WithZone("")}, nil
}

// decide implements the table in the package's documentation. A refusal goes to the requester, and the
// transaction commits. An error rolls it back.
func (r *Registrar) decide(tx Tx, a *asking) (d Decision, revoked *revoking, refusal, err error) {
	if _, isBound, err := findBinding(tx, a.Identity); err != nil || isBound {
		return Decision{State: StateRejected, Detail: "this operator must use single sign-on; run: dominion login " +
			"--sso"}, nil, nil, err
	}
	if a.banned != nil {
		d, err = r.rejectRevoked(tx, a, *a.banned)
		return d, nil, nil, err
	}
	if a.twin != nil && a.Identity.Role == pki.Operator { // A person is waiting for the answer.
		return Decision{State: StateRejected, Detail: a.taken}, nil, nil, r.deny(tx, a, "denied", a.taken)
	}
	now := r.cfg.Now()
	for _, c := range a.certs {
		if c.Fingerprint != a.fingerprint {
			continue
		}
		if !c.Revoked.IsZero() && c.Reason != pki.Replaced {
			d, err = r.rejectRevoked(tx, a, c)
			return d, nil, nil, err
		}
		if c.Live(now) && !c.Early(now) && r.current(c) {
			// Drop any request that it made while this certificate seemed to have expired.
			err = cmp.Or(tx.DeletePending(a.Identity, a.fingerprint), r.returnIfRetired(tx, a))
			return Decision{State: StateGranted, Chain: r.chain(a.Identity.Role, c.DER)}, nil, nil, err
		}
	}
	if r.unusable(a, now) {
		d, err = r.grantReplacement(tx, a)
		return d, nil, nil, err
	}
	conflict := r.conflict(a)
	if conflict == "" && r.mayReturn(a) {
		d, err = r.grantReturn(tx, a)
		return d, nil, nil, err
	}
	conflict = a.noteReplacement(conflict)
	if a.token != "" {
		t, why, err := r.fitting(tx, a)
		switch {
		case err != nil:
			return Decision{}, nil, nil, err
		case why == nil:
			return r.byToken(tx, a, t, conflict)
		case !a.belongs():
			return Decision{}, nil, why, r.deny(tx, a, "denied", why.Detail)
		}
		a.token = "" // the key is a member already, so ignore its stale token
	}
	p, known, err := tx.Pending(a.Identity, a.fingerprint)
	if err != nil {
		return Decision{}, nil, nil, err
	}
	if known && p.Rejected && !r.lapsed(p) {
		d, err = r.waiting(tx, a, p, known)
		return d, nil, nil, err
	}
	if by, ok := r.autosign(a.Identity, a.source); ok && conflict == "" {
		return r.admit(tx, a, p, known, by, nil)
	}
	return r.hold(tx, a, p, known, conflict)
}

// current reports whether the current CA signed a certificate.
func (r *Registrar) current(c Cert) bool {
	a, err := r.authority(c.Identity.Role)
	if err != nil {
		return c.Identity.Role != pki.Minion // the root's key is elsewhere, but has not changed
	}
	leaf, err := x509.ParseCertificate(c.DER)
	return err == nil && leaf.CheckSignatureFrom(a.Cert) == nil
}

// conflict returns why a request must not be signed without explicit approval, or "".
func (r *Registrar) conflict(a *asking) string {
	if a.taken != "" {
		return a.taken
	}
	if len(a.certs) == 0 && r.cfg.Banned != nil {
		if reason := r.cfg.Banned(a.Identity); reason != "" {
			return fmt.Sprintf("%s was revoked after a restore: %s", a.Identity, reason)
		}
	}
	now := r.cfg.Now()
	if owner := a.owner(); owner != nil && !owner.Live(now) {
		return fmt.Sprintf("%s belongs to a machine with another key (%s), whose certificate expired on %s",
			a.Identity, owner.Fingerprint, day(owner.NotAfter))
	}
	out := len(membershipCerts(a.certs)) == 0 // certificates from the same second come in any order
	if out && r.isTakenBelow(a, false) {
		return takenBelow
	}
	for i, c := range a.certs {
		switch {
		case c.Fingerprint == a.fingerprint:
		case c.Live(now):
			return fmt.Sprintf("%s has a certificate with another key (%s) until %s", a.Identity, c.Fingerprint, c.NotAfter.UTC().Format(time.RFC3339))
		case (i == 0 || out && c.NotBefore.Equal(a.certs[0].NotBefore)) && !c.Revoked.IsZero() && c.Reason != pki.Replaced:
			return fmt.Sprintf("the last certificate of %s was revoked: %s", a.Identity, c.Reason)
		}
	}
	return ""
}

// noteReplacement adds to a conflict that the request's key once had the name, so that nobody signs it by mistake.
func (a *asking) noteReplacement(conflict string) string {
	i := slices.IndexFunc(a.certs, func(c Cert) bool { return c.Fingerprint == a.fingerprint })
	if conflict == "" || i < 0 || a.certs[i].Reason != pki.Replaced {
		return conflict
	}
	return fmt.Sprintf("this key was replaced on %s; %s", day(a.certs[i].Revoked), conflict)
}

// granted signs the request and deletes its pending entry.
func (r *Registrar) granted(tx Tx, a *asking, by string) (Decision, error) {
	c, err := r.grant(tx, pki.Template{Identity: a.Identity, PublicKey: a.PublicKey}, by+a.over.passed(), a.Identity.String(), "enrolled")
	if err != nil {
		return Decision{}, err
	}
	if err := tx.DeletePending(a.Identity, a.fingerprint); err != nil {
		return Decision{}, err
	}
	a.by = by
	r.cfg.Log.Info("certificate granted", "identity", a.Identity.String(), "by", by, "fingerprint", a.fingerprint)
	return Decision{State: StateGranted, Chain: r.chain(a.Identity.Role, c.DER)}, nil
}

// errToken does not distinguish a token that never existed from a withdrawn one.
var errToken = call.Errorf(call.Denied, "the token is not known; it may have been withdrawn")

// owner returns the certificate of the machine or overlord that holds the name with another key, even if
// it has long expired. It returns nil if there is none, or if the request's key holds the name too.
func (a *asking) owner() *Cert {
	if a.Identity.Role == pki.Operator || a.belongs() {
		return nil
	}
	if left := membershipCerts(a.certs); len(left) > 0 {
		return new(lastOf(left))
	}
	return nil
}

// belongs reports whether the key's machine or overlord was admitted under this name and has not been
// removed. Its certificate may have expired, for example during a long power cut.
func (a *asking) belongs() bool {
	return a.Identity.Role != pki.Operator && slices.ContainsFunc(membershipCerts(a.certs), func(c Cert) bool { return c.Fingerprint == a.fingerprint })
}

// fitting returns the request's token, or the reason why it does not admit the request.
func (r *Registrar) fitting(tx Tx, a *asking) (t Token, why *call.Error, err error) {
	hash := sha256.Sum256([]byte(a.token))
	t, ok, err := tx.Token(tokenID(hash))
	if err != nil {
		return Token{}, nil, err
	}
	if !ok || subtle.ConstantTimeCompare(t.Hash[:], hash[:]) != 1 {
		return Token{}, errToken, nil
	}
	switch unfit, err := r.unfit(tx, t, a); {
	case err != nil:
		return Token{}, nil, err
	case unfit != "":
		return Token{}, call.Errorf(call.Denied, "token %s: %s", t.ID, unfit), nil
	}
	return t, nil, nil
}

// byToken decides a request that token t covers.
func (r *Registrar) byToken(tx Tx, a *asking, t Token, conflict string) (d Decision, revoked *revoking, refusal, err error) {
	p, known, err := tx.Pending(a.Identity, a.fingerprint)
	if err != nil {
		return Decision{}, nil, nil, err
	}
	if t.Ephemeral > 0 && p.Rejected && !r.lapsed(p) { // The agent keeps such a token, so it is no new decision.
		d, err = r.waiting(tx, a, p, known)
		return d, nil, nil, err
	}
	if a.revokedSince(t, r.cfg.Now()) {
		conflict = cmp.Or(conflict, fmt.Sprintf("%s was revoked after token %s was made", a.Identity, t.ID))
		return r.holdWithToken(tx, a, t, p, known, conflict)
	}
	if conflict, err = r.claimName(a, t, conflict); err != nil {
		return Decision{}, nil, nil, err
	}
	if conflict != "" && a.Identity.Role != pki.Operator && (!t.Replace || a.taken != "") {
		return r.holdWithToken(tx, a, t, p, known, conflict)
	}
	return r.admit(tx, a, p, known, "token/"+t.ID, func() (revoked *revoking, err error) {
		a.isBoot = strings.HasPrefix(t.CreatedBy, "node/")
		if t.Replace || a.takesName {
			if revoked, err = r.replace(tx, a, "token/"+t.ID); err != nil {
				return nil, err
			}
		}
		isSame := a.ephemeral.Key == a.fingerprint
		if a.ephemeral.HoldsName && !isSame { // That must precede the token's labels.
			if err := tx.ReleaseName(a.Identity.Name); err != nil {
				return nil, err
			}
		}
		if len(t.Labels) > 0 && !isSame {
			if err := tx.AddLabels("token/"+t.ID, a.Identity.Name, t.Labels); err != nil {
				return nil, err
			}
		}
		t.Used++
		return revoked, tx.PutToken(t)
	})
}

// unfit returns why a known token does not cover a request, or "".
func (r *Registrar) unfit(tx Tx, t Token, a *asking) (string, error) {
	match, err := r.cfg.Glob(t.Name)
	switch why := r.spent(t); {
	case why != "":
		return why, nil
	case t.Role != a.Identity.Role:
		return fmt.Sprintf("it enrols the role %s, not %s", t.Role, a.Identity.Role), nil
	case err != nil || !match(a.Identity.Name):
		return fmt.Sprintf("it enrols %q, not %q", brief(t.Name), a.Identity.Name), nil
	case !within(t.Networks, a.source):
		return fmt.Sprintf("it may not be used from %s", from(a.source)), nil
	}
	return r.judgeMaker(tx, t)
}

// deny records a refusal, at most once a day for each key and name, and only if the meter allows.
func (r *Registrar) deny(tx Tx, a *asking, action, why string) error {
	key := refusalKey(a, action)
	if r.refused.has(key, r.cfg.Now()) {
		return nil
	}
	more, ok := r.denials.Take()
	if !ok {
		return nil
	}
	a.refused = key
	return r.record(tx, a.Identity.String(), action, a.Identity, nil, fmt.Sprintf("enrolment from %s%s with key %s: %s%s", from(a.source), a.over.told(), a.fingerprint, why, others(more)))
}

// recorded remembers a refusal once the transaction that recorded it has committed.
func (r *Registrar) recorded(a *asking) {
	if a.refused != "" {
		r.refused.add(a.refused, r.cfg.Now())
	}
}

func others(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" (and %d records of callers without a certificate were left out before)", n)
}

// TokenID returns the id for a token's text. The id is not secret.
func TokenID(text string) string { return tokenID(sha256.Sum256([]byte(text))) }

func tokenID(hash [sha256.Size]byte) string { return hex.EncodeToString(hash[:4]) }
