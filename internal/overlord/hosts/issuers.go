package hosts

import (
	"context"
	"errors"
	"fmt"

	"dominion/internal/pki"
	"dominion/internal/store"
)

// metaIssuers is the store's name for the issuing CAs of this overlord, in PEM. A new one is
// there before it signs anybody: whoever has the store believes the same machines, be it
// another host that takes over in that minute, or this one after a restore of its directory.
const metaIssuers = "issuers"

// OpenIssuers learns the issuing CAs that the store names, and has it name those of this host.
func (hs *Host) OpenIssuers(ctx context.Context) error {
	if hs.Parent != nil {
		return nil
	}
	text, err := hs.Storage.DB.Meta(ctx, metaIssuers)
	switch {
	case errors.Is(err, store.ErrNotFound):
	case err != nil:
		return err
	case !hs.Keys.Disowned:
		certs, err := pki.ParseCerts([]byte(text))
		if err == nil {
			err = hs.Keys.Adopt(certs, hs.Keys.Issuing.Load().Cert)
		}
		if err != nil {
			return fmt.Errorf("read the issuing CAs in the store: %w", err)
		}
	}
	if err := hs.StoreIssuers(ctx); err != nil {
		return err
	}
	return hs.Keys.EndDisowning()
}

// StoreIssuers has the store name the issuing CAs of this host.
func (hs *Host) StoreIssuers(ctx context.Context) error {
	text := string(pki.MarshalCerts(hs.Keys.Issuers()...))
	if have, err := hs.Storage.DB.Meta(ctx, metaIssuers); err == nil && have == text {
		return nil
	}
	return hs.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaIssuers, text) })
}
