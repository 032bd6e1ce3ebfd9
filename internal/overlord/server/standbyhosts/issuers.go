package standbyhosts

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/pki"
)

// metaIssuers holds this overlord's issuing CAs. A new CA is stored before it signs anything, so every holder of the
// store trusts the same machines: a host that takes over, or this one after its directory is restored.
var metaIssuers = meta.NewKey[[]*x509.Certificate]("issuers", certsInPEM, meta.Fail)

func certsInPEM() meta.Encoding[[]*x509.Certificate] {
	return meta.Encoding[[]*x509.Certificate]{
		Encode: func(certs []*x509.Certificate) (string, error) { return string(pki.MarshalCerts(certs...)), nil },
		Decode: func(text string) ([]*x509.Certificate, error) { return pki.ParseCerts([]byte(text)) },
	}
}

// OpenIssuers adopts the issuing CAs in the store, and stores those of this host.
func (hs *Host) OpenIssuers(ctx context.Context) error {
	if hs.Parent != nil {
		return nil
	}
	certs, found, err := metaIssuers.Get(ctx, hs.Storage.DB)
	switch {
	case hs.Keys.Disowned && errors.Is(err, meta.ErrDamaged): // The stored CAs are replaced anyway.
		err = meta.Warn(hs.Log, err)
	case found && !hs.Keys.Disowned:
		err = hs.Keys.AdoptIssuers(certs, hs.Keys.Issuing.Load().Cert)
	}
	if err != nil {
		return fmt.Errorf("read the issuing CAs in the store: %w", err)
	}
	if err := hs.StoreIssuers(ctx); err != nil {
		return err
	}
	return hs.Keys.EndDisowning()
}

// StoreIssuers writes this host's issuing CAs to the store if they differ. It also notes the host's other certificates,
// so that no sub-overlord can have them revoked.
func (hs *Host) StoreIssuers(ctx context.Context) error {
	certs := hs.Keys.Issuers()
	own := append([]*x509.Certificate{hs.Keys.NewestRoot(), hs.Keys.Server.Load().Leaf}, certs...)
	if operator := hs.Keys.Operator.Load(); operator != nil {
		own = append(own, operator)
	}
	if err := hs.Storage.NoteOwnCerts(ctx, own); err != nil {
		return err
	}

	stored, _, err := metaIssuers.Get(ctx, hs.Storage.DB)
	if err == nil && slices.EqualFunc(stored, certs, (*x509.Certificate).Equal) {
		return nil
	}
	return hs.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metaIssuers.Set(ctx, tx, certs) })
}
