package enrol

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// Only the root's key signs revocation lists. An overlord without it marks the certificates in its
// store and refuses them at once. They are "unlisted" until the host of that key has answered.

// listTime is how long a revocation waits for that host.
const listTime = 15 * time.Second

// listNow tries once to get a list that names revoked certificates. Relist tries again.
func (r *Registrar) listNow(ctx context.Context, actor string, names []revokedName) (number uint64, isListed bool) {
	ctx, stop := context.WithTimeout(ctx, listTime)
	defer stop()
	var err error
	if r.cfg.ListAway != nil {
		number, err = r.listAway(ctx)
	} else {
		number, err = r.listAbove(ctx, actor, names)
	}
	if err != nil {
		r.cfg.Log.Warn("certificates were revoked on this overlord, but are not on the revocation list yet", "names",
			len(names), "error", err)
	}
	return number, err == nil
}

// listAbove asks the host of the root's key, through the parent, to list certificates.
func (r *Registrar) listAbove(ctx context.Context, actor string, names []revokedName) (number uint64, err error) {
	byReason := make(map[string][][]byte)
	for _, name := range names {
		reason := chooseListedReason(name.reason)
		for _, c := range name.certs {
			byReason[reason] = append(byReason[reason], c.DER)
		}
	}

	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		for leaves := range slices.Chunk(byReason[reason], pki.MaxRevokeCerts) {
			req := pki.RevokeRequest{Overlord: r.cfg.Overlord, Leaves: leaves, Reason: reason, Actor: actor}
			if number, err = r.cfg.RelayRevoke(ctx, req); err != nil {
				return 0, err
			}
		}
	}
	return number, nil
}

// chooseListedReason returns what the list says of a certificate with a stored reason.
func chooseListedReason(stored string) string {
	if sparesKey(stored) {
		return pki.Replaced
	}
	return stored
}

// Unlisted returns the newest signed list, and entries for the revoked certificates that it lacks.
func (r *Registrar) Unlisted(ctx context.Context) (list *pki.RevocationList, entries []pki.Revoked, err error) {
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		if list, err = r.list(tx); err != nil {
			return err
		}
		all, err := r.lost(tx, list)
		entries = nil
		for _, x := range all {
			if _, covered := list.Revoked(x.leaf); !covered {
				entries = append(entries, entry(x.leaf, x.reason))
			}
		}
		return err
	})
	return list, entries, err
}

// listAway asks the standby host with the root's key to sign the next list, and stores it.
func (r *Registrar) listAway(ctx context.Context) (number uint64, err error) {
	r.listing.Lock()
	defer r.listing.Unlock()
	list, entries, err := r.Unlisted(ctx)
	if err != nil || len(entries) == 0 {
		return list.Number(), err
	}
	signed, err := r.Revocations(ctx)
	if err != nil {
		return 0, err
	}
	if signed, err = r.cfg.ListAway(ctx, signed, entries); err != nil {
		return 0, err
	}
	if list, err = list.Accept(r.cfg.RootCert, signed); err != nil {
		return 0, err
	}
	rev := &revoking{signed: signed, list: list}
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		if err := tx.PutRevocations(list.Number(), signed); err != nil {
			return err
		}
		return r.recordList(tx, rev, fmt.Sprintf("%d certificates added by the host of the root's key", len(entries)))
	})
	if err != nil {
		return 0, err
	}
	r.announce(rev)
	return list.Number(), nil
}

// SignList adds entries to a list on a host that has the root's key but no store. It drops and changes no
// entry, and leaves room for later revocations. If the entries do not fit, it omits the replaced ones. Codes: Invalid,
// Busy.
func SignList(root *pki.Authority, list *pki.RevocationList, entries []pki.Revoked, now time.Time) ([]byte, error) {
	_, fresh := split(entries, func(e pki.Revoked) bool { return list.Names(e.Serial) })
	signed, err := pki.SignRevocations(root, list.Add(now, fresh...))
	limit := maxReplaced
	keyed, _ := split(fresh, func(e pki.Revoked) bool { return e.Reason != "" })
	if len(keyed) > 0 && (errors.Is(err, pki.ErrFull) || len(signed) > limit) {
		limit = maxAway
		signed, err = pki.SignRevocations(root, list.Add(now, keyed...))
	}
	if errors.Is(err, pki.ErrFull) || len(signed) > limit {
		return nil, call.Errorf(call.Busy, "the revocation list is nearly full; make the host with the root key the "+
			"active one")
	}
	if err == nil {
		_, err = pki.ParseRevocations(root.Cert, signed)
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return signed, nil
}
