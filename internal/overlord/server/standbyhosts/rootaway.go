package standbyhosts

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
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// Only one host of an overlord has the root's key. While it stands by, it renews the shared keys and signs
// the renewals that the active host forwards. Both authenticate with the overlord's own certificate. A
// standby has no store, so it grants nothing new.

const (
	pathRenew       = "/renew"      // served by a standby
	fileRevocations = "revocations" // the newest list that the host of the root's key has seen

	takeEvery = 10 * time.Minute // how often the active host fetches renewed keys
	awayFor   = time.Hour        // status warns after this long without the host of the root's key

	maxHops  = 4       // hosts that may forward a renewal: each knows only the one that it joined
	maxRenew = 1 << 20 // bytes of a renewal request
)

// renewal is the request that the active host forwards to the host of the root's key.
type renewal struct {
	Cert        []byte        `json:"cert"`             // the certificate to renew, DER
	CSR         []byte        `json:"csr"`              // PKCS#10, DER
	Revocations []byte        `json:"revocations"`      // the newest list, signed; empty: none yet
	Revoke      []pki.Revoked `json:"revoke,omitempty"` // instead of Cert and CSR: add these entries to the list
	Hops        int           `json:"hops"`             // hosts that have forwarded it
}

// rootContact records when the host of the root's key last answered.
type rootContact struct {
	heard time.Time
	err   string // of the last attempt; empty: it succeeded
}

// KeepShared refreshes the active host's shared keys and saved revocation list until ctx ends.
func (hs *Host) KeepShared(ctx context.Context) {
	if hs.Standby == nil {
		return
	}
	hs.contact.Store(&rootContact{heard: time.Now()})
	for {
		if hs.joinedTo == nil {
			hs.SaveRevocations()
		} else if err := hs.takeShared(ctx); err != nil && ctx.Err() == nil {
			hs.Log.Debug("cannot fetch newer keys from the other host", "error", err)
			hs.contact.Store(&rootContact{heard: hs.contact.Load().heard, err: err.Error()})
		}
		if !hs.Keys.SleepWhileValid(ctx, takeEvery) {
			return
		}
	}
}

// SaveRevocations saves the newest list, which the host of the root's key needs when it stands by.
func (hs *Host) SaveRevocations() {
	if hs.Standby == nil || hs.joinedTo != nil {
		return
	}
	hs.keepingList.Lock()
	defer hs.keepingList.Unlock()
	if _, err := newestList(hs.Dir, hs.Keys.RootCert, hs.access.SignedRevocations()); err != nil {
		hs.Log.Warn("cannot save the revocation list in the state directory", "error", err)
	}
}

// takeShared fetches newer keys from the host that this one joined, and activates them.
func (hs *Host) takeShared(ctx context.Context) error {
	answer, err := hs.joinedTo.request(ctx, hs.Dir, PathKeys, "", nil)
	if err != nil {
		return err
	}
	hs.contact.Store(&rootContact{heard: time.Now()})
	if err := saveKeys(hs.Dir, hs.joinedTo.Pin, answer); err != nil {
		return err
	}
	before := hs.Keys.Issuing.Load().Cert
	if err := hs.Keys.ReadShared(); err != nil {
		return err
	}
	if err := hs.StoreIssuers(ctx); err != nil {
		return err
	}
	now := hs.Keys.Issuing.Load()
	hs.Registrar.SetIssuing(now)
	if !now.Cert.Equal(before) {
		hs.Log.Info("received renewed keys from the host that has the root key", "until", now.Cert.NotAfter)
	}
	return nil
}

// Overdue returns a status warning that names the host to start if renewals are blocked, or else "".
func (hs *Host) Overdue(now time.Time) string {
	c := hs.contact.Load()
	if hs.joinedTo == nil || c == nil || c.err == "" || now.Sub(c.heard) < awayFor {
		return ""
	}
	what := fmt.Sprintf("operators will be locked out when their certificates expire, %d days after they were issued",
		pki.OperatorLife/(24*time.Hour))
	if due := hs.Keys.RenewAt(); now.After(due) {
		what += ", and all machines will be locked out on " + hs.Keys.SharedExpiry().UTC().Format(time.DateOnly)
	}
	return fmt.Sprintf("renewals are overdue: the host with the root key has not answered since %s; "+
		"start dominion overlord on %s (it may run as a standby), or else %s (%s)",
		c.heard.UTC().Format(time.RFC3339), hs.joinedTo.Address, what, c.err)
}

// RenewalSigner returns a function that forwards a renewal to the host of the root's key. It returns nil
// if the key is here or above a parent.
func (hs *Host) RenewalSigner() func(ctx context.Context, cert, csr []byte) ([]byte, error) {
	if hs.joinedTo == nil {
		return nil
	}
	return func(ctx context.Context, cert, csr []byte) ([]byte, error) {
		return hs.joinedTo.renew(ctx, hs.Dir, renewal{Cert: cert, CSR: csr, Revocations: hs.access.SignedRevocations()})
	}
}

// ListSigner is like RenewalSigner, for the revocation list.
func (hs *Host) ListSigner() func(ctx context.Context, signed []byte, entries []pki.Revoked) ([]byte, error) {
	if hs.joinedTo == nil {
		return nil
	}
	return func(ctx context.Context, signed []byte, entries []pki.Revoked) ([]byte, error) {
		return hs.joinedTo.renew(ctx, hs.Dir, renewal{Revocations: signed, Revoke: entries})
	}
}

// renew passes a renewal on to the host that this one joined.
func (j joined) renew(ctx context.Context, dir *pki.Dir, r renewal) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	answer, err := j.request(ctx, dir, pathRenew, "", body)
	if err == nil {
		return answer, nil
	}
	if _, refused := errors.AsType[*call.Error](err); refused {
		return nil, err
	}
	return nil, call.Errorf(call.Unavailable, "the root key is on the host that this one joined, and that host is "+
		"not renewing certificates; start dominion overlord on %s (it may run as a standby): %v", j.Address, err)
}

// fromHost reports whether a request comes from another host of this overlord.
func (r *standbyServer) fromHost(req *http.Request) bool {
	if req.TLS == nil || len(req.TLS.PeerCertificates) == 0 || req.Method != http.MethodPost {
		return false
	}
	trust, err := pki.NewTrust(r.keys.RootCert)
	if err != nil {
		return false
	}
	v, err := trust.Verify(req.TLS.PeerCertificates, hostTime(req.TLS.PeerCertificates[0]))
	if err != nil || v.Identity != (pki.Identity{Role: pki.Overlord, Name: r.hs.Config.Name}) {
		return false
	}
	list, err := newestList(r.hs.Dir, r.keys.RootCert, nil)
	if err != nil {
		return false
	}
	_, revoked := list.Revoked(v.Leaf)
	return !revoked
}

// serveKeys sends another host the keys that this standby may have renewed.
func (r *standbyServer) serveKeys(w http.ResponseWriter) {
	files := make(map[string][]byte)
	for _, name := range []string{statedir.RootCert, statedir.IssuingKey, statedir.IssuingCert, statedir.FormerCerts, statedir.TLSKey, statedir.TLSCert} {
		b, err := r.hs.Dir.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) && name == statedir.FormerCerts {
			continue
		}
		if err != nil {
			r.hs.Log.Error("cannot send the keys to another host", "error", err)
			http.Error(w, "the overlord cannot read one of its key files", http.StatusInternalServerError)
			return
		}
		files[name] = b
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(files); err != nil {
		r.hs.Log.Debug("cannot send the keys to another host", "error", err)
	}
}

// serveRenewal signs a renewal, or forwards it towards the host of the root's key.
func (r *standbyServer) serveRenewal(w http.ResponseWriter, req *http.Request) {
	leaf, err := r.renewal(req)
	if err == nil {
		w.Header().Set("Content-Type", "application/pkix-cert")
		_, _ = w.Write(leaf) //nolint:gosec,nolintlint // No browser asks, and a peer that is gone asks again.
		return
	}
	r.hs.Log.Warn("cannot renew a certificate", "from", req.RemoteAddr, "error", err)
	status := http.StatusInternalServerError
	if _, refused := errors.AsType[*call.Error](err); refused {
		status = http.StatusForbidden
	}
	http.Error(w, call.DetailOf(err), status)
}

func (r *standbyServer) renewal(req *http.Request) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(req.Body, maxRenew))
	if err != nil {
		return nil, err
	}
	var in renewal
	if err := json.Unmarshal(b, &in); err != nil || in.Hops < 0 {
		return nil, call.Errorf(call.Invalid, "the renewal request is malformed")
	}
	list, err := newestList(r.hs.Dir, r.keys.RootCert, in.Revocations)
	if err != nil {
		return nil, err
	}
	if r.keys.Root != nil && len(in.Revoke) > 0 {
		return enrol.SignList(r.keys.Root, list, in.Revoke, time.Now())
	}
	if r.keys.Root != nil {
		return enrol.SignRenewal(r.keys.Root, list, in.Cert, in.CSR, time.Now())
	}
	if in.Hops++; r.hs.joinedTo == nil || in.Hops > maxHops {
		return nil, errors.New("no host that stands by has the root key")
	}
	return r.hs.joinedTo.renew(req.Context(), r.hs.Dir, in)
}

// newestList returns the newer of signed and the saved revocation list, and saves it. A standby cannot
// read the store, and does not trust the active host to send the newest list.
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

// renewShared renews the shared keys while the host of the root's key stands by, until ctx ends.
func (r *standbyServer) renewShared(ctx context.Context) {
	for r.keys.SleepWhileValid(ctx, keyring.RenewEvery) {
		if err := r.keys.Renew(time.Now()); err != nil {
			r.hs.Log.Error("cannot renew this overlord's certificates", "error", err)
		}
	}
}
