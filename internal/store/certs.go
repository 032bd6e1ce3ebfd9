package store

import (
	"context"
	"iter"
	"strings"
	"time"

	"dominion/internal/store/column"
	"dominion/internal/store/scan"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

var certColumns = column.List[enrol.Cert](func(c *enrol.Cert) []column.Column {
	return []column.Column{
		column.Of("serial", &c.Serial),
		column.Of("role", (*string)(&c.Identity.Role)),
		column.Of("name", &c.Identity.Name),
		column.Of("fingerprint", &c.Fingerprint),
		column.Of("der", &c.DER),
		column.Of("not_before_ms", column.Time(&c.NotBefore)),
		column.Of("not_after_ms", column.Time(&c.NotAfter)),
		column.Of("granted_by", &c.GrantedBy),
		column.Of("revoked_ms", column.Time(&c.Revoked)),
		column.Of("reason", &c.Reason),
	}
})

// PutCert stores a certificate, replacing any with the same serial number.
func (tx *Tx) PutCert(ctx context.Context, c enrol.Cert) error {
	granted := c.NotBefore.Add(pki.Backdate)
	return tx.upsert(ctx, "certs", "serial", append(certColumns(&c), column.Of("granted_ms", column.Time(&granted))))
}

// DeleteCert removes a certificate. A missing one is no error.
func (tx *Tx) DeleteCert(ctx context.Context, serial string) error {
	return tx.exec(ctx, "DELETE FROM certs WHERE serial = $1", serial)
}

// Cert returns the certificate with a serial number.
func (r *Reader) Cert(ctx context.Context, serial string) (enrol.Cert, error) {
	return scan.One(ctx, r.q, certColumns.Scan, "certificate "+serial, certColumns.Selection()+" FROM certs WHERE serial = $1", serial)
}

// CertsOf returns the certificates of one identity, the newest first.
func (r *Reader) CertsOf(ctx context.Context, role, name string) ([]enrol.Cert, error) {
	return scan.All(ctx, r.q, certColumns.Scan, certColumns.Selection()+" FROM certs WHERE role = $1 AND name = $2 ORDER BY not_before_ms DESC, granted_ms DESC, serial", role, name)
}

// EnrolledKeys returns the fingerprint of each named machine that is a member of the fleet, by its name.
func (r *Reader) EnrolledKeys(ctx context.Context, names []string) (map[string]string, error) {
	query := selectCertsWithoutDER() + " WHERE role = 'minion' AND name"
	certs, err := scan.Among(ctx, r.q, certColumns.Scan, query, names)
	members := make(map[string]enrol.Membership)
	for _, c := range certs {
		member := members[c.Identity.Name]
		member.Add(c)
		members[c.Identity.Name] = member
	}

	keys := make(map[string]string)
	for name, member := range members {
		if c, ok := member.Cert(); ok {
			keys[name] = c.Fingerprint
		}
	}
	return keys, err
}

func selectCertsWithoutDER() string {
	return strings.Replace(certColumns.Selection(), " der,", " NULL,", 1) + " FROM certs"
}

// RevokedCerts returns the revoked certificates that expire after the given time.
func (r *Reader) RevokedCerts(ctx context.Context, after time.Time) ([]enrol.Cert, error) {
	return scan.All(ctx, r.q, certColumns.Scan, certColumns.Selection()+" FROM certs WHERE revoked_ms > 0 AND not_after_ms > $1", column.Millis(after))
}

// EachCert yields the certificates of a role (empty: every role), unordered and without their DER, which
// is most of a row. The loop holds a connection, so the caller must not be slow.
func (r *Reader) EachCert(ctx context.Context, role string) iter.Seq2[enrol.Cert, error] {
	return scan.Each(ctx, r.q, certColumns.Scan, selectCertsWithoutDER()+" WHERE $1 IN ('', role)", role)
}

// CertsAt returns the certificates that are neither revoked nor expired at now, unordered.
func (r *Reader) CertsAt(ctx context.Context, now time.Time) ([]enrol.Cert, error) {
	return scan.All(ctx, r.q, certColumns.Scan, certColumns.Selection()+" FROM certs WHERE revoked_ms = 0 AND not_after_ms > $1", column.Millis(now))
}
