package overlord

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"dominion/internal/pki"
	"dominion/internal/store"
)

// metaIssuers is the store's name for the issuing CAs of this overlord, in PEM. A new one is
// there before it signs anybody: whoever has the store believes the same machines, be it
// another host that takes over in that minute, or this one after a restore of its directory.
const metaIssuers = "issuers"

// openIssuers learns the issuing CAs that the store names, and has it name those of this host.
func (o *Overlord) openIssuers(ctx context.Context) error {
	if o.parent != nil {
		return nil
	}
	text, err := o.storage.db.Meta(ctx, metaIssuers)
	switch {
	case errors.Is(err, store.ErrNotFound):
	case err != nil:
		return err
	case !o.keys.disowned:
		certs, err := pki.ParseCerts([]byte(text))
		if err == nil {
			err = o.keys.adopt(certs, o.keys.issuing.Load().Cert)
		}
		if err != nil {
			return fmt.Errorf("read the issuing CAs in the store: %w", err)
		}
	}
	if err := o.keepIssuers(ctx); err != nil {
		return err
	}
	return o.keys.owned()
}

// keepIssuers has the store name the issuing CAs of this host.
func (o *Overlord) keepIssuers(ctx context.Context) error {
	text := string(pki.MarshalCerts(o.keys.issuers()...))
	if have, err := o.storage.db.Meta(ctx, metaIssuers); err == nil && have == text {
		return nil
	}
	return o.storage.db.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaIssuers, text) })
}

// issuers returns the issuing CAs of ours that are known, the present one first.
func (k *keys) issuers() []*x509.Certificate {
	a := k.issuing.Load()
	if a == nil {
		return nil
	}
	return append([]*x509.Certificate{a.Cert}, *k.former.Load()...)
}

// adopt keeps issuing CAs of ours, beside the present one, that are not among the former ones:
// machines have certificates of them.
func (k *keys) adopt(certs []*x509.Certificate, present *x509.Certificate) error {
	for _, c := range slices.Backward(certs) { // the oldest first, as retire does
		if sameKey(c, present) || !bytes.Equal(c.RawSubject, present.RawSubject) || pki.VerifyIssuing(k.rootCert, c) != nil {
			continue
		}
		if err := k.retire(c); err != nil {
			return err
		}
	}
	return nil
}

// disown reports whether somebody removed the issuing CA with all before it, because its key
// was stolen: no machine that it has signed is believed any more. That is so until the store
// names the next one, however many starts it takes.
func disown(dir *pki.Dir) (bool, error) {
	if _, err := dir.Root().Stat(fileDisowned); err == nil {
		return true, nil
	}
	for _, name := range []string{fileIssuingKey, fileIssuingCert, fileFormer} {
		if _, err := dir.Root().Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
	}
	return true, dir.WriteFile(fileDisowned, nil)
}

// owned ends what disown began.
func (k *keys) owned() error {
	k.disowned = false
	if err := k.dir.Root().Remove(fileDisowned); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("take the new issuing CA into use: %w", err)
	}
	return nil
}
