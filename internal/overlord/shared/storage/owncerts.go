package storage

import (
	"context"
	"crypto/x509"
	"errors"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/pki"
)

// metaOwnCerts has a row for the serial number and one for the key of each certificate that the overlord has made for
// itself. The rows outlast a renewal, because schedules and machines keep using the earlier certificate.
var metaOwnCerts = meta.NewFamily[string]("own_cert/", meta.Text, meta.Fail)

// NoteOwnCerts records certificates for EnrolTx.HasSerial and IsOwnKey. It writes only if one is new.
func (k *Storage) NoteOwnCerts(ctx context.Context, certs []*x509.Certificate) error {
	var fresh []*x509.Certificate
	for _, c := range certs {
		_, isKnown, err := metaOwnCerts.At(c.SerialNumber.Text(16)).Get(ctx, k.DB)
		if err != nil {
			return err
		}
		if !isKnown {
			fresh = append(fresh, c)
		}
	}
	if len(fresh) == 0 {
		return nil
	}

	return k.DB.Update(store.Urgent(ctx), func(tx *store.Tx) (err error) {
		for _, c := range fresh {
			for _, id := range []string{c.SerialNumber.Text(16), pki.FingerprintOf(c)} {
				err = errors.Join(err, metaOwnCerts.At(id).Set(ctx, tx, c.Subject.CommonName))
			}
		}
		return err
	})
}

// HasSerial implements enrol.CertTx.
func (t EnrolTx) HasSerial(serial string) (bool, error) {
	_, isGranted, err := Found(t.Tx.Cert(t.Ctx, serial))
	if isGranted || err != nil {
		return isGranted, err
	}
	_, isOwn, err := metaOwnCerts.At(serial).Get(t.Ctx, t.Tx)
	return isOwn, err
}

// IsOwnKey implements enrol.CertTx.
func (t EnrolTx) IsOwnKey(fingerprint string) (bool, error) {
	_, isOwn, err := metaOwnCerts.At(fingerprint).Get(t.Ctx, t.Tx)
	return isOwn, err
}
