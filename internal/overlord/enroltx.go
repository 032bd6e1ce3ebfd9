package overlord

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/enrol"
	"dominion/internal/pki"
	"dominion/internal/store"
)

// enrolStore gives a Registrar the store in its own words.
type enrolStore struct{ storage *storage }

// Update implements enrol.Store.
func (s enrolStore) Update(ctx context.Context, fn func(enrol.Tx) error) error {
	return s.storage.update(ctx, func(tx enrolTx) error { return fn(tx) })
}

// enrolTx is one transaction. It lives as long as the function that got it, so
// it may hold the context that its methods need.
type enrolTx struct {
	ctx   context.Context //nolint:containedctx // see above
	tx    *store.Tx
	names *[]string // whose certificates it has changed
}

// Certs implements enrol.CertTx.
func (t enrolTx) Certs(id pki.Identity) ([]enrol.Cert, error) {
	return t.tx.CertsOf(t.ctx, string(id.Role), id.Name)
}

// RevokedCerts implements enrol.CertTx.
func (t enrolTx) RevokedCerts(after time.Time) ([]enrol.Cert, error) {
	return t.tx.RevokedCerts(t.ctx, after)
}

// PutCert implements enrol.CertTx.
func (t enrolTx) PutCert(c enrol.Cert) error {
	*t.names = append(*t.names, c.Identity.Name)
	return t.tx.PutCert(t.ctx, c)
}

// certs returns the certificates of a role, empty: of every role, that were granted to names
// that match, without their DER, sorted as the store sorts them.
func (k *storage) certs(ctx context.Context, role pki.Role, match func(name string) bool) ([]enrol.Cert, error) {
	var out []enrol.Cert
	for row, err := range k.db.EachCert(ctx, string(role)) {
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
func (t enrolTx) Token(id string) (enrol.Token, bool, error) {
	return found(t.tx.Token(t.ctx, id))
}

// Tokens implements enrol.TokenTx.
func (t enrolTx) Tokens() ([]enrol.Token, error) {
	return t.tx.Tokens(t.ctx)
}

// PutToken implements enrol.TokenTx.
func (t enrolTx) PutToken(tok enrol.Token) error {
	if err := t.tx.PutToken(t.ctx, tok); err != nil || tok.Used == 0 {
		return err
	}
	return t.tx.UseNonce(t.ctx, tok.ID, time.Now()) // a token's use ends the boot that it was given to
}

// DeleteToken implements enrol.TokenTx.
func (t enrolTx) DeleteToken(id string) error { return t.tx.DeleteToken(t.ctx, id) }

// Pending implements enrol.PendingTx.
func (t enrolTx) Pending(id pki.Identity, fingerprint string) (enrol.Pending, bool, error) {
	return found(t.tx.PendingOf(t.ctx, string(id.Role), id.Name, fingerprint))
}

// PendingAll implements enrol.PendingTx.
func (t enrolTx) PendingAll() ([]enrol.Pending, error) {
	return t.tx.Pendings(t.ctx)
}

// PutPending implements enrol.PendingTx.
func (t enrolTx) PutPending(p enrol.Pending) error {
	return t.tx.PutPending(t.ctx, p)
}

// DeletePending implements enrol.PendingTx.
func (t enrolTx) DeletePending(id pki.Identity, fingerprint string) error {
	return t.tx.DeletePending(t.ctx, string(id.Role), id.Name, fingerprint)
}

// Audit implements enrol.RecordTx.
func (t enrolTx) Audit(r *auditpb.Record) error {
	_, err := t.tx.Audit(r)
	return err
}

// metaLog and the id of an audit log are the store's name for the overlord that
// the log was certified for.
const metaLog = "log/"

// LogOwner implements enrol.OverlordTx.
func (t enrolTx) LogOwner(logID string) (string, error) {
	name, err := t.tx.Meta(t.ctx, metaLog+logID)
	if errors.Is(err, store.ErrNotFound) {
		return "", nil
	}
	return name, err
}

// SetLogOwner implements enrol.OverlordTx.
func (t enrolTx) SetLogOwner(logID, overlord string) error {
	return t.tx.SetMeta(t.ctx, metaLog+logID, overlord)
}

// metaBound and the fingerprint of an overlord's key are the store's name for what
// it holds to, in JSON.
const metaBound = "bound/"

// Bound implements enrol.OverlordTx.
func (t enrolTx) Bound(fingerprint string) (b enrol.Bound, ok bool, err error) {
	text, err := t.tx.Meta(t.ctx, metaBound+fingerprint)
	if errors.Is(err, store.ErrNotFound) {
		return b, false, nil
	}
	if err == nil {
		err = json.Unmarshal([]byte(text), &b)
	}
	return b, err == nil, err
}

// PutBound implements enrol.OverlordTx.
func (t enrolTx) PutBound(fingerprint string, b enrol.Bound) error {
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return t.tx.SetMeta(t.ctx, metaBound+fingerprint, string(text))
}

// metaRecovered and the id of an audit log are the store's name for the root's last
// statement about it, in base64.
const metaRecovered = "recovered/"

// Recovered implements enrol.OverlordTx.
func (t enrolTx) Recovered(logID string) ([]byte, error) {
	text, err := t.tx.Meta(t.ctx, metaRecovered+logID)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(text)
}

// PutRecovered implements enrol.OverlordTx.
func (t enrolTx) PutRecovered(logID string, statement []byte) error {
	return t.tx.SetMeta(t.ctx, metaRecovered+logID, base64.StdEncoding.EncodeToString(statement))
}

// metaSub and a name stand in the store for a sub-overlord of this overlord.
const metaSub = "sub/"

// PutSub implements enrol.OverlordTx.
func (t enrolTx) PutSub(name string) error {
	*t.names = append(*t.names, name)
	return t.tx.SetMeta(t.ctx, metaSub+name, name)
}

// Revocations implements enrol.RecordTx.
func (t enrolTx) Revocations() ([]byte, error) {
	l, err := t.tx.Revocations(t.ctx)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	return l.Signed, err
}

// PutRevocations implements enrol.RecordTx.
func (t enrolTx) PutRevocations(number uint64, signed []byte) error {
	return t.tx.PutRevocations(t.ctx, store.Revocations{Number: number, Signed: signed, Issued: time.Now()})
}
