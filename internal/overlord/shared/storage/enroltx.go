package storage

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// enrolStore adapts Storage to enrol.Store.
type enrolStore struct{ storage *Storage }

// Enrolment returns the store for an enrol.Registrar.
func (k *Storage) Enrolment() enrol.Store { return enrolStore{k} }

// Update implements enrol.Store.
func (s enrolStore) Update(ctx context.Context, fn func(enrol.Tx) error) error {
	return s.storage.UpdateCerts(ctx, func(tx EnrolTx) error { return fn(tx) })
}

// EnrolTx is one transaction. It lives only as long as its callback, so it may hold a context.
type EnrolTx struct {
	Ctx   context.Context //nolint:containedctx // see above
	Tx    *store.Tx
	names *[]string // the names whose certificates it has changed
	keys  *keyIndex

	labelled *[]string // It has changed the labels of these names.

	storage   *Storage
	stripped  *[]string     // StripMachines had these names.
	ephemeral *[]string     // It has changed the records of these ephemeral machines.
	deleted   *[]enrol.Cert // It has deleted these certificates.
}

// Certs implements enrol.CertTx.
func (t EnrolTx) Certs(id pki.Identity) ([]enrol.Cert, error) {
	return t.Tx.CertsOf(t.Ctx, string(id.Role), id.Name)
}

// RevokedCerts implements enrol.CertTx.
func (t EnrolTx) RevokedCerts(after time.Time) ([]enrol.Cert, error) {
	return t.Tx.RevokedCerts(t.Ctx, after)
}

// PutCert implements enrol.CertTx.
func (t EnrolTx) PutCert(c enrol.Cert) error {
	*t.names = append(*t.names, c.Identity.Name)
	t.keys.add(c)
	return t.Tx.PutCert(t.Ctx, c)
}

// Certs returns the certificates of a role (empty: any role) whose names match, without their DER. They
// are sorted by role and name, newest first.
func (k *Storage) Certs(ctx context.Context, role pki.Role, match func(name string) bool) ([]enrol.Cert, error) {
	var out []enrol.Cert
	for row, err := range k.DB.EachCert(ctx, string(role)) {
		if err != nil {
			return nil, err
		}
		if match(row.Identity.Name) {
			out = append(out, row)
		}
	}
	slices.SortFunc(out, func(a, b enrol.Cert) int {
		return cmp.Or(cmp.Compare(a.Identity.Role, b.Identity.Role), cmp.Compare(a.Identity.Name, b.Identity.Name), b.NotBefore.Compare(a.NotBefore), cmp.Compare(a.Serial, b.Serial))
	})
	return out, nil
}

// Token implements enrol.TokenTx.
func (t EnrolTx) Token(id string) (enrol.Token, bool, error) {
	tok, ok, err := Found(t.Tx.Token(t.Ctx, id))
	if !ok {
		return tok, false, err
	}
	tokens := []enrol.Token{tok}
	err = t.addPools(tokens)
	return tokens[0], true, err
}

// Tokens implements enrol.TokenTx.
func (t EnrolTx) Tokens() ([]enrol.Token, error) {
	tokens, err := t.Tx.Tokens(t.Ctx)
	if err != nil {
		return nil, err
	}
	return tokens, t.addPools(tokens)
}

// PutToken implements enrol.TokenTx.
func (t EnrolTx) PutToken(tok enrol.Token) error {
	if err := cmp.Or(t.Tx.PutToken(t.Ctx, tok), t.PutEphemeralToken(tok)); err != nil || tok.Used == 0 {
		return err
	}
	return t.Tx.UseNonce(t.Ctx, tok.ID, time.Now()) // using a token ends the boot that it was made for
}

// DeleteToken implements enrol.TokenTx.
func (t EnrolTx) DeleteToken(id string) error { return t.Tx.DeleteToken(t.Ctx, id) }

// Pending implements enrol.PendingTx.
func (t EnrolTx) Pending(id pki.Identity, fingerprint string) (enrol.Pending, bool, error) {
	return Found(t.Tx.PendingOf(t.Ctx, string(id.Role), id.Name, fingerprint))
}

// PendingAll implements enrol.PendingTx.
func (t EnrolTx) PendingAll() ([]enrol.Pending, error) {
	return t.Tx.Pendings(t.Ctx)
}

// PutPending implements enrol.PendingTx.
func (t EnrolTx) PutPending(p enrol.Pending) error {
	return t.Tx.PutPending(t.Ctx, p)
}

// DeletePending implements enrol.PendingTx.
func (t EnrolTx) DeletePending(id pki.Identity, fingerprint string) error {
	return t.Tx.DeletePending(t.Ctx, string(id.Role), id.Name, fingerprint)
}

// Audit implements enrol.RecordTx.
func (t EnrolTx) Audit(r *auditpb.Record) error {
	_, err := t.Tx.Audit(r)
	return err
}

// Overlords implements enrol.OverlordTx.
func (t EnrolTx) Overlords() (names []string, _ error) {
	for c, err := range t.Tx.EachCert(t.Ctx, string(pki.Overlord)) {
		if err != nil {
			return nil, err
		}
		names = append(names, c.Identity.Name)
	}
	return nameset.Sort(names), nil
}

// metaLog holds the overlord that each audit log was certified for, by log id.
var metaLog = meta.NewFamily[string]("log/", meta.Text, meta.Fail)

// LogOwner implements enrol.OverlordTx.
func (t EnrolTx) LogOwner(logID string) (string, error) {
	name, _, err := metaLog.At(logID).Get(t.Ctx, t.Tx)
	return name, err
}

// SetLogOwner implements enrol.OverlordTx.
func (t EnrolTx) SetLogOwner(logID, overlord string) error {
	return metaLog.At(logID).Set(t.Ctx, t.Tx, overlord)
}

// metaBound holds the bound of each overlord, by the fingerprint of its key.
var metaBound = meta.NewFamily[enrol.Bound]("bound/", meta.JSON, meta.Fail)

// Bound implements enrol.OverlordTx.
func (t EnrolTx) Bound(fingerprint string) (b enrol.Bound, ok bool, err error) {
	return metaBound.At(fingerprint).Get(t.Ctx, t.Tx)
}

// PutBound implements enrol.OverlordTx.
func (t EnrolTx) PutBound(fingerprint string, b enrol.Bound) error {
	return metaBound.At(fingerprint).Set(t.Ctx, t.Tx, b)
}

// metaRecovered holds the root's last recovery statement, by log id.
var metaRecovered = meta.NewFamily[[]byte]("recovered/", meta.Base64, meta.Fail)

// Recovered implements enrol.OverlordTx.
func (t EnrolTx) Recovered(logID string) ([]byte, error) {
	statement, _, err := metaRecovered.At(logID).Get(t.Ctx, t.Tx)
	return statement, err
}

// PutRecovered implements enrol.OverlordTx.
func (t EnrolTx) PutRecovered(logID string, statement []byte) error {
	return metaRecovered.At(logID).Set(t.Ctx, t.Tx, statement)
}

// metaSub holds the name of each of our sub-overlords, under that name.
var metaSub = meta.NewFamily[string]("sub/", meta.Text, meta.Fail)

// PutSub implements enrol.OverlordTx.
func (t EnrolTx) PutSub(name string) error {
	*t.names = append(*t.names, name)
	return metaSub.At(name).Set(t.Ctx, t.Tx, name)
}

// Revocations implements enrol.RecordTx.
func (t EnrolTx) Revocations() ([]byte, error) {
	l, err := t.Tx.Revocations(t.Ctx)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	return l.Signed, err
}

// PutRevocations implements enrol.RecordTx.
func (t EnrolTx) PutRevocations(number uint64, signed []byte) error {
	return t.Tx.PutRevocations(t.Ctx, store.Revocations{Number: number, Signed: signed, Issued: time.Now()})
}

// CheckCaller refuses a transaction if the operator was revoked after the request was accepted. Otherwise
// a token made at that moment would survive the revocation.
func CheckCaller(ctx context.Context, tx *store.Tx) error {
	c := caller.From(ctx)
	if c.Root == nil {
		return nil
	}
	rows, err := tx.CertsOf(ctx, string(c.Role), c.Name)
	if err != nil {
		return err
	}
	key := pki.FingerprintOf(c.Cert)
	revoked := slices.ContainsFunc(rows, func(r enrol.Cert) bool {
		return r.Fingerprint == key && !r.Revoked.IsZero() && r.Reason != pki.Replaced
	})
	if len(rows) == 0 { // a sub-overlord has only the list
		list, err := EnrolTx{Ctx: ctx, Tx: tx}.List(c.Root)
		if err != nil {
			return err
		}
		_, revoked = list.Revoked(c.Cert)
	}
	if revoked {
		return call.Errorf(call.Revoked, "the certificate of %s was revoked", c.Identity)
	}
	return nil
}

// List returns the stored revocation list.
func (t EnrolTx) List(root *x509.Certificate) (*pki.RevocationList, error) {
	signed, err := t.Revocations()
	if err != nil || len(signed) == 0 {
		return pki.NewRevocations(), err
	}
	list, err := pki.ParseRevocations(root, signed)
	if err != nil {
		return nil, fmt.Errorf("stored list: %w", err)
	}
	return list, nil
}
