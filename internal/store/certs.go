package store

import (
	"context"
	"iter"
	"strings"
	"time"

	"dominion/internal/enrol"
	"dominion/internal/pki"
)

// certColumns joins the columns of their table to the fields of enrol.Cert.
var certColumns = columnsOf[enrol.Cert](func(c *enrol.Cert) []column {
	return []column{
		{"serial", &c.Serial},
		{"role", (*string)(&c.Identity.Role)},
		{"name", &c.Identity.Name},
		{"fingerprint", &c.Fingerprint},
		{"der", &c.DER},
		{"not_before_ms", at{&c.NotBefore}},
		{"not_after_ms", at{&c.NotAfter}},
		{"granted_by", &c.GrantedBy},
		{"revoked_ms", at{&c.Revoked}},
		{"reason", &c.Reason},
	}
})

// PutCert stores a certificate, or changes the one of its serial number.
func (tx *Tx) PutCert(ctx context.Context, c enrol.Cert) error {
	granted := c.NotBefore.Add(pki.Backdate)
	return tx.upsert(ctx, "certs", "serial", append(certColumns(&c), column{"granted_ms", at{&granted}}))
}

// DeleteCert forgets a certificate; one that is not there is no error.
func (tx *Tx) DeleteCert(ctx context.Context, serial string) error {
	return tx.exec(ctx, "DELETE FROM certs WHERE serial = $1", serial)
}

// Cert returns the certificate of a serial number.
func (r *reader) Cert(ctx context.Context, serial string) (enrol.Cert, error) {
	return one(ctx, r.q, certColumns.scan, "certificate "+serial, certColumns.selection()+" FROM certs WHERE serial = $1", serial)
}

// CertsOf returns the certificates of one identity, the newest first.
func (r *reader) CertsOf(ctx context.Context, role, name string) ([]enrol.Cert, error) {
	return all(ctx, r.q, certColumns.scan, certColumns.selection()+" FROM certs WHERE role = $1 AND name = $2 ORDER BY not_before_ms DESC, granted_ms DESC, serial", role, name)
}

// RevokedCerts returns the certificates that were revoked and end after a moment.
func (r *reader) RevokedCerts(ctx context.Context, after time.Time) ([]enrol.Cert, error) {
	return all(ctx, r.q, certColumns.scan, certColumns.selection()+" FROM certs WHERE revoked_ms > 0 AND not_after_ms > $1", ms(after))
}

// EachCert returns the certificates of a role (empty: every role) in no order, without their
// DER, which is most of a row. The caller must not be slow: a connection is held meanwhile.
func (r *reader) EachCert(ctx context.Context, role string) iter.Seq2[enrol.Cert, error] {
	return each(ctx, r.q, certColumns.scan, strings.Replace(certColumns.selection(), " der,", " NULL,", 1)+" FROM certs WHERE $1 IN ('', role)", role)
}

// CertsAt returns the certificates that were not revoked, and had not ended at a time, in no order.
func (r *reader) CertsAt(ctx context.Context, now time.Time) ([]enrol.Cert, error) {
	return all(ctx, r.q, certColumns.scan, certColumns.selection()+" FROM certs WHERE revoked_ms = 0 AND not_after_ms > $1", ms(now))
}
