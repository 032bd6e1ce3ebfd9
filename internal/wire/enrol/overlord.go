package enrol

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// maxPassed is how many overlords may pass one request on.
const maxPassed = 16

// overlordAsk holds the extra fields of an overlord's request.
type overlordAsk struct {
	request pki.OverlordRequest
	issuing pki.Request
	via     []string
	from    string
	renew   bool
}

// passed names the overlords that forwarded a request, for audit records. It is empty if none did.
func (o *overlordAsk) passed() string {
	if o == nil || len(o.via) == 0 {
		return ""
	}
	return fmt.Sprintf(" via %s", strings.Join(o.via, ", "))
}

// told is passed plus the origin that the first forwarder claims.
func (o *overlordAsk) told() string {
	if o == nil || len(o.via) == 0 || o.from == "" {
		return o.passed()
	}
	return fmt.Sprintf("%s (which says that it came from %.100q)", o.passed(), o.from)
}

// checkOverlord is check for overlords.
func checkOverlord(req Request) (*asking, error) {
	o := &overlordAsk{request: *req.Overlord, via: req.Via, from: req.From, renew: req.Renew}
	o.request.CSR = req.CSR
	if len(o.request.IssuingCSR) > pki.MaxRequest || len(o.via) > maxPassed || len(o.from) > maxFrom {
		return nil, call.Errorf(call.Invalid, "the overlord's enrolment request is too large, or was forwarded more "+
			"than %d times", maxPassed)
	}
	for _, name := range o.via {
		if _, err := call.ParseName(name); err != nil {
			return nil, call.Errorf(call.Invalid, "the request was forwarded by an overlord with an invalid name: %v",
				err)
		}
	}
	csr, issuing, err := o.request.Check()
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	o.issuing = issuing
	return &asking{
		Request: csr, fingerprint: pki.Fingerprint(csr.PublicKey), token: req.Token, source: req.Source.Unmap().WithZone(""), over: o,
	}, nil
}

// taken returns why a name is unavailable, or "". Machines, sub-overlords and this overlord share one
// namespace.
func (r *Registrar) taken(tx Tx, id pki.Identity) (string, error) {
	other := pki.Overlord
	switch id.Role {
	case pki.Overlord:
		if id.Name == r.cfg.Overlord {
			return fmt.Sprintf("%s is the name of this overlord", id.Name), nil
		}
		other = pki.Minion
	case pki.Operator:
		return "", nil
	}
	certs, err := tx.Certs(pki.Identity{Role: other, Name: id.Name})
	if err != nil {
		return "", err
	}
	left := membershipCerts(certs)
	if len(left) == 0 {
		return "", nil
	}
	c := lastOf(left)
	if c.Live(r.cfg.Now()) {
		return fmt.Sprintf("%s has a certificate until %s, and a name can belong to only one machine", c.Identity, c.NotAfter.UTC().Format(time.RFC3339)), nil
	}
	return fmt.Sprintf("%s belongs to the fleet, and a name can belong to only one machine; "+
		"its certificate expired on %s", c.Identity, day(c.NotAfter)), nil
}

// renewOverlord returns a fresh certificate for a key that has a live one. The key itself signed the
// request, so it does not matter who forwards it.
func (r *Registrar) renewOverlord(tx Tx, a *asking) (Decision, error) {
	now := r.cfg.Now()
	for _, c := range a.certs {
		if c.Fingerprint == a.fingerprint && !c.Revoked.IsZero() {
			return Decision{}, call.Errorf(call.Revoked, "the certificate of %s was revoked: %s", a.Identity, c.Reason)
		}
	}
	known := false
	for _, c := range a.certs { // the newest first
		if c.Fingerprint != a.fingerprint || !c.Live(now) {
			continue
		}
		leaf, err := x509.ParseCertificate(c.DER)
		if err != nil {
			return Decision{}, fmt.Errorf("stored certificate %s: %w", c.Serial, err)
		}
		if known = true; !pki.Due(leaf, now) {
			return Decision{State: StateGranted, Chain: r.chain(a.Identity.Role, c.DER)}, nil
		}
	}
	if known {
		return r.grantReplacement(tx, a)
	}
	return Decision{}, call.Errorf(call.Denied, "%s has no valid certificate for this key; it will request a new "+
		"one after a few minutes offline", a.Identity)
}

// complete adds an overlord's issuing CA and the statement about its log key to a granted leaf. It reuses
// an existing issuing CA that is not due.
func (r *Registrar) complete(tx Tx, a *asking, d *Decision) error {
	name, req := a.Identity.Name, &a.over.request
	owner, err := tx.LogOwner(req.LogID)
	if err != nil {
		return err
	}
	if req.LogID == r.cfg.LogID || owner != "" && owner != name {
		return call.Errorf(call.Conflict, "the audit log %.64q belongs to another overlord", req.LogID)
	}
	if owner == "" {
		err = tx.SetLogOwner(req.LogID, name)
	}
	if err := errors.Join(err, r.bind(tx, a)); err != nil {
		return err
	}
	if d.Issuing, err = r.issuingOf(tx, a); err != nil {
		return err
	}
	d.LogKey, err = pki.SignLogKey(r.rootAuthority(), pki.LogKey{LogID: req.LogID, Overlord: name, PublicKey: req.LogKey, NotAfter: r.root.Load().NotAfter})
	if err != nil || len(a.over.via) > 0 {
		return err
	}
	return tx.PutSub(name)
}

// bind ties an overlord's key to one audit log and one place in the fleet. With another log it could start
// a new history that its machines would trust. At another place no operator has admitted it.
func (r *Registrar) bind(tx Tx, a *asking) error {
	b, ok, err := tx.Bound(a.fingerprint)
	switch {
	case err != nil:
		return err
	case !ok:
		return tx.PutBound(a.fingerprint, Bound{LogID: a.over.request.LogID, Via: a.over.via})
	case b.LogID != a.over.request.LogID:
		return call.Errorf(call.Conflict, "%s is registered with the audit log %.64q, but now reports %.64q; "+
			"restore its store, or start it on a fresh state directory",
			a.Identity, b.LogID, a.over.request.LogID)
	case !a.over.renew && !slices.Equal(b.Via, a.over.via):
		return call.Errorf(call.Conflict, "%s was enrolled %s, but now requests enrolment %s; to move it, start it "+
			"on a fresh state directory", a.Identity, place(b.Via), place(a.over.via))
	}
	return nil
}

// place describes an overlord's position in the fleet from the path of its request.
func place(via []string) string {
	if len(via) == 0 {
		return "below the overlord with the root key"
	}
	return "below overlord/" + via[0]
}

// issuingOf returns the issuing CA for a key. It signs a new one if there is none or it is due.
func (r *Registrar) issuingOf(tx Tx, a *asking) ([]byte, error) {
	id, now := pki.Identity{Role: pki.Issuing, Name: a.Identity.Name}, r.cfg.Now()
	certs, err := tx.Certs(id)
	if err != nil {
		return nil, err
	}
	key, live := pki.Fingerprint(a.over.issuing.PublicKey), make(map[string]bool) // live is by key fingerprint
	listed, err := r.findListedKey(tx, id, key)
	if err != nil {
		return nil, err
	}
	if listed != nil {
		return nil, call.Errorf(call.Revoked, "the issuing CA of %s was revoked: %s", a.Identity, listed.Reason)
	}
	for _, c := range certs {
		if c.Fingerprint == key && !c.Revoked.IsZero() {
			return nil, call.Errorf(call.Revoked, "the issuing CA of %s was revoked: %s", a.Identity, c.Reason)
		}
		if !c.Live(now) || c.Early(now) {
			continue
		}
		live[c.Fingerprint] = true
		cert, err := x509.ParseCertificate(c.DER)
		if err != nil {
			return nil, fmt.Errorf("stored certificate %s: %w", c.Serial, err)
		}
		if c.Fingerprint == key && !pki.Due(cert, now) {
			return c.DER, nil
		}
	}
	if !live[key] && len(live) >= maxLive {
		return nil, call.Errorf(call.Busy, "%s has %d valid issuing CAs; the oldest must expire first", a.Identity, len(live))
	}
	cert, err := r.rootAuthority().NewIssuing(id.Name, a.over.issuing.PublicKey, now)
	if err != nil {
		return nil, err
	}
	c := certRow(id, cert, a.Identity.String())
	if err := tx.PutCert(c); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(cert.Raw)
	return cert.Raw, r.record(tx, a.Identity.String(), "enrolled", id, sum[:],
		fmt.Sprintf("serial %s, key %s, until %s; log %s", c.Serial, c.Fingerprint, c.NotAfter.UTC().Format(time.RFC3339), a.over.request.LogID))
}

// relay forwards a request to the host of the root's key and verifies the grant. If the requester asked
// here directly, relay records it as a machine of this overlord.
func (r *Registrar) relay(ctx context.Context, a *asking, req Request) (Decision, error) {
	if r.cfg.Relay == nil {
		return Decision{}, r.noRoot("issue an overlord certificate")
	}
	if len(a.over.via) == 0 && !a.over.renew {
		d, held, err := r.heldHere(ctx, a)
		if held || err != nil {
			return d, err
		}
	}
	d, err := r.cfg.Relay(ctx, req)
	if err != nil {
		return Decision{}, fmt.Errorf("forward the request of %s: %w", a.Identity, err)
	}
	d.Identity, d.Fingerprint = a.Identity, a.fingerprint
	if d.State != StateGranted {
		return d, nil
	}
	trust, err := pki.NewTrust(r.root.Load())
	if err != nil {
		return Decision{}, err
	}
	g, err := a.over.request.VerifyGrant(trust, d.Chain, d.Issuing, d.LogKey, time.Time{})
	if err != nil {
		return Decision{}, fmt.Errorf("verify the certificate that the parent overlord issued to %s: %w",
			a.Identity, err)
	}
	if len(a.over.via) > 0 {
		return d, nil
	}
	if err := r.keepRelayed(ctx, a, g.Leaf); err != nil {
		return Decision{}, fmt.Errorf("save the certificate of %s: %w", a.Identity, err)
	}
	r.notifyGranted(a.Identity)
	return d, nil
}

// heldHere answers a request for a name that this overlord's own machines use, or with a revoked key. An overlord that
// was offline when its branch was revoked can learn that nowhere else.
func (r *Registrar) heldHere(ctx context.Context, a *asking) (d Decision, held bool, err error) {
	done, err := r.acquireStoreSlot(ctx)
	if err != nil {
		return d, false, fmt.Errorf("decide about %s: %w", a.Identity, err)
	}
	defer done()
	var refusal error
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		err := r.loadNameState(tx, a)
		held = a.taken != "" || a.banned != nil
		if err != nil || !held {
			return err
		}
		if a.banned != nil {
			if d, err = r.rejectRevoked(tx, a, *a.banned); err == nil {
				d.Revocations, err = tx.Revocations()
			}
			return err
		}
		p, known, err := tx.Pending(a.Identity, a.fingerprint)
		if err != nil {
			return err
		}
		d, _, refusal, err = r.hold(tx, a, p, known, a.taken)
		return err
	})
	d.Identity, d.Fingerprint = a.Identity, a.fingerprint
	if err == nil {
		r.recorded(a)
		err = refusal
	}
	return d, held, err
}

// keepRelayed records an overlord that got its certificate through this one.
func (r *Registrar) keepRelayed(ctx context.Context, a *asking, leaf *x509.Certificate) error {
	c := certRow(a.Identity, leaf, "relay")
	return r.cfg.Store.Update(ctx, func(tx Tx) error {
		if err := r.loadNameState(tx, a); err != nil {
			return err
		}
		if a.taken != "" && !a.over.renew { // taken while the request was at the parent
			return call.Errorf(call.Conflict, "%s", a.taken)
		}
		for _, old := range a.certs {
			if old.Serial == c.Serial {
				return tx.PutSub(a.Identity.Name)
			}
		}
		sum := sha256.Sum256(leaf.Raw)
		return errors.Join(tx.PutCert(c), tx.DeletePending(a.Identity, a.fingerprint), tx.PutSub(a.Identity.Name), r.record(tx, a.Identity.String(), "relayed", a.Identity, sum[:],
			fmt.Sprintf("serial %s, key %s, until %s", c.Serial, c.Fingerprint, c.NotAfter.UTC().Format(time.RFC3339))))
	})
}
