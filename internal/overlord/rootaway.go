package overlord

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/pki"
)

// The root's key is on one host of an overlord. While that stands by, it renews the keys that
// the hosts have in common, and signs the renewals that the active one passes to it. Both show
// each other the overlord's own certificate. It has no store, so it grants nothing new.

const (
	pathRenew       = "/renew"      // of a host that stands by
	fileRevocations = "revocations" // the newest list that the host of the root's key has seen

	takeEvery = 10 * time.Minute // while active: keys that the host of the root's key has renewed
	awayFor   = time.Hour        // without that host, then status says so

	maxHops  = 4       // hosts that may pass a renewal on: each knows the one that it joined
	maxRenew = 1 << 20 // bytes of a request to renew
)

// renewal is what the active host passes to that of the root's key.
type renewal struct {
	Cert        []byte        `json:"cert"`             // that is renewed, DER
	CSR         []byte        `json:"csr"`              // PKCS#10, DER
	Revocations []byte        `json:"revocations"`      // the newest list, signed; empty: none yet
	Revoke      []pki.Revoked `json:"revoke,omitempty"` // in place of Cert and CSR: renew the list, with these entries
	Hops        int           `json:"hops"`             // hosts that passed it on
}

// rootContact is when the host of the root's key was heard of.
type rootContact struct {
	heard time.Time
	err   string // of the last try; empty: it answered
}

// keepShared keeps what hosts have in common fresh while this one is active, until ctx ends.
func (o *Overlord) keepShared(ctx context.Context) {
	o.contact.Store(&rootContact{heard: time.Now()})
	for {
		if o.joinedTo == nil {
			o.rememberRevocations()
		} else if err := o.takeShared(ctx); err != nil && ctx.Err() == nil {
			o.log.Debug("no newer keys", "error", err)
			o.contact.Store(&rootContact{heard: o.contact.Load().heard, err: err.Error()})
		}
		if !o.keys.await(ctx, takeEvery) {
			return
		}
	}
}

// await waits for so long, or until a certificate that hosts have in common is not valid, as
// after a clock was ahead; false: ctx has ended.
func (k *keys) await(ctx context.Context, most time.Duration) bool {
	late := time.NewTimer(most)
	defer late.Stop()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-late.C:
			return true
		case <-look.C:
			now := time.Now()
			for _, c := range []*x509.Certificate{k.server.Load().Leaf, k.issuing.Load().Cert} {
				if now.Before(c.NotBefore) || now.After(c.NotAfter) {
					return true
				}
			}
		case <-ctx.Done():
			return false
		}
	}
}

// rememberRevocations keeps the newest list for when this host stands by.
func (o *Overlord) rememberRevocations() {
	o.lists.keeping.Lock()
	defer o.lists.keeping.Unlock()
	if _, err := newestList(o.dir, o.keys.rootCert, o.revokedBytes()); err != nil {
		o.log.Warn("the revocation list is not kept beside the store", "error", err)
	}
}

// takeShared gets newer keys from the host that this one joined, and takes them into use.
func (o *Overlord) takeShared(ctx context.Context) error {
	answer, err := o.joinedTo.ask(ctx, o.dir, pathKeys, "", nil)
	if err != nil {
		return err
	}
	o.contact.Store(&rootContact{heard: time.Now()})
	if err := keepKeys(o.dir, o.joinedTo.Pin, answer); err != nil {
		return err
	}
	before := o.keys.issuing.Load().Cert
	if err := o.keys.readShared(); err != nil {
		return err
	}
	if err := o.keepIssuers(ctx); err != nil {
		return err
	}
	now := o.keys.issuing.Load()
	o.registrar.SetIssuing(now)
	if !now.Cert.Equal(before) {
		o.log.Info("took the keys that the host of the root's key has renewed", "until", now.Cert.NotAfter)
	}
	return nil
}

// warnings says what works now and will not: renewals that are overdue, and how the store
// can lose something.
func (o *Overlord) warnings(ctx context.Context) string {
	all := []string{o.overdue(time.Now()), o.unlistedWarning(), o.diskWarning(), o.storage.db.Warning(ctx)}
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), "; ")
}

// overdue says for status what cannot be renewed, and which host must be started; empty: nothing.
func (o *Overlord) overdue(now time.Time) string {
	c := o.contact.Load()
	if o.joinedTo == nil || c == nil || c.err == "" || now.Sub(c.heard) < awayFor {
		return ""
	}
	what := fmt.Sprintf("operators are locked out when their certificates end, %d days after they were made", pki.OperatorLife/(24*time.Hour))
	if due := o.keys.renewAt(); now.After(due) {
		what += ", and all machines on " + o.keys.lastDay().UTC().Format(time.DateOnly)
	}
	return fmt.Sprintf("renewals are overdue: the host of the root's key has not answered since %s; start dominion overlord on %s, where it may stand by: otherwise %s (%s)",
		c.heard.UTC().Format(time.RFC3339), o.joinedTo.Address, what, c.err)
}

// lastDay is when the first of the keys that hosts have in common ends.
func (k *keys) lastDay() time.Time {
	leaf, issuing := k.server.Load().Leaf.NotAfter, k.issuing.Load().Cert.NotAfter
	if leaf.Before(issuing) {
		return leaf
	}
	return issuing
}

// renewAwayOr returns what asks the host of the root's key; nil: that is here, or with a parent.
func (o *Overlord) renewAwayOr() func(ctx context.Context, cert, csr []byte) ([]byte, error) {
	if o.joinedTo == nil {
		return nil
	}
	return func(ctx context.Context, cert, csr []byte) ([]byte, error) {
		return o.joinedTo.renew(ctx, o.dir, renewal{Cert: cert, CSR: csr, Revocations: o.revokedBytes()})
	}
}

// listAwayOr is renewAwayOr for the revocation list.
func (o *Overlord) listAwayOr() func(ctx context.Context, signed []byte, entries []pki.Revoked) ([]byte, error) {
	if o.joinedTo == nil {
		return nil
	}
	return func(ctx context.Context, signed []byte, entries []pki.Revoked) ([]byte, error) {
		return o.joinedTo.renew(ctx, o.dir, renewal{Revocations: signed, Revoke: entries})
	}
}

// renew passes a renewal on to the host that this one joined.
func (j joined) renew(ctx context.Context, dir *pki.Dir, r renewal) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	answer, err := j.ask(ctx, dir, pathRenew, "", body)
	if err == nil {
		return answer, nil
	}
	if _, refused := errors.AsType[*call.Error](err); refused {
		return nil, err
	}
	return nil, call.Errorf(call.Unavailable, "the root's key is on the host that this one joined, and that does not renew; start dominion overlord on %s, where it may stand by (%v)", j.Address, err)
}

// fromHost reports whether a request comes from another host of this overlord.
func (r *standbyServer) fromHost(req *http.Request) bool {
	if req.TLS == nil || len(req.TLS.PeerCertificates) == 0 || req.Method != http.MethodPost {
		return false
	}
	trust, err := pki.NewTrust(r.keys.rootCert)
	if err != nil {
		return false
	}
	v, err := trust.Verify(req.TLS.PeerCertificates, hostTime(req.TLS.PeerCertificates[0]))
	if err != nil || v.Identity != (pki.Identity{Role: pki.Overlord, Name: r.o.cfg.Name}) {
		return false
	}
	list, err := newestList(r.o.dir, r.keys.rootCert, nil)
	if err != nil {
		return false
	}
	_, revoked := list.Revoked(v.Leaf)
	return !revoked
}

// keysFor gives another host the keys that this one has: it may have renewed them.
func (r *standbyServer) keysFor(w http.ResponseWriter) {
	files := make(map[string][]byte)
	for _, name := range []string{fileRootCert, fileIssuingKey, fileIssuingCert, fileFormer, fileTLSKey, fileTLSCert} {
		b, err := r.o.dir.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) && name == fileFormer {
			continue
		}
		if err != nil {
			r.o.log.Error("keys not given", "error", err)
			http.Error(w, "a file of the overlord cannot be read", http.StatusInternalServerError)
			return
		}
		files[name] = b
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(files); err != nil {
		r.o.log.Debug("keys not given", "error", err)
	}
}

// renewFor signs a renewal, or passes it on to where the root's key is.
func (r *standbyServer) renewFor(w http.ResponseWriter, req *http.Request) {
	leaf, err := r.renewal(req)
	if err == nil {
		w.Header().Set("Content-Type", "application/pkix-cert")
		_, _ = w.Write(leaf) //nolint:gosec // no browser asks; who is gone asks again
		return
	}
	r.o.log.Warn("a certificate is not renewed", "from", req.RemoteAddr, "error", err)
	status := http.StatusInternalServerError
	if _, refused := errors.AsType[*call.Error](err); refused {
		status = http.StatusForbidden
	}
	http.Error(w, errorText(err), status)
}

func (r *standbyServer) renewal(req *http.Request) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(req.Body, maxRenew))
	if err != nil {
		return nil, err
	}
	var in renewal
	if err := json.Unmarshal(b, &in); err != nil || in.Hops < 0 {
		return nil, call.Errorf(call.Invalid, "a renewal that cannot be read")
	}
	list, err := newestList(r.o.dir, r.keys.rootCert, in.Revocations)
	if err != nil {
		return nil, err
	}
	if r.keys.root != nil && len(in.Revoke) > 0 {
		return enrol.SignList(r.keys.root, list, in.Revoke, time.Now())
	}
	if r.keys.root != nil {
		return enrol.SignRenewal(r.keys.root, list, in.Cert, in.CSR, time.Now())
	}
	if in.Hops++; r.o.joinedTo == nil || in.Hops > maxHops {
		return nil, errors.New("no host that stands by has the root's key")
	}
	return r.o.joinedTo.renew(req.Context(), r.o.dir, in)
}

// newestList returns the newest revocation list that this host has seen: signed, or the one that
// it keeps. A host that stands by cannot look into the store, and does not believe the active
// one that there is nothing newer.
func newestList(dir *pki.Dir, root *x509.Certificate, signed []byte) (*pki.RevocationList, error) {
	list := pki.NewRevocations()
	kept, err := dir.ReadFile(fileRevocations)
	if err == nil {
		list, err = pki.ParseRevocations(root, kept)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", fileRevocations, err)
	}
	if len(signed) == 0 || bytes.Equal(signed, kept) {
		return list, nil
	}
	newer, err := list.Accept(root, signed)
	if errors.Is(err, pki.ErrOlder) || err == nil && newer == list {
		return list, nil
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return newer, dir.WriteFile(fileRevocations, signed)
}

// renewShared keeps the keys fresh that hosts have in common while the host of the root's key
// stands by, until ctx ends.
func (r *standbyServer) renewShared(ctx context.Context) {
	for r.keys.await(ctx, renewEvery) {
		if err := r.keys.renew(time.Now()); err != nil {
			r.o.log.Error("own certificates not renewed", "error", err)
		}
	}
}
