package standbyhosts

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/deploy/install"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/policy"
)

// metaAnnounced holds the addresses of the last dominion move.
var metaAnnounced = meta.NewKey[[]string]("announced", commaList, meta.Fail)

func commaList() meta.Encoding[[]string] {
	return meta.Encoding[[]string]{
		Encode: func(list []string) (string, error) { return strings.Join(list, ","), nil },
		Decode: func(text string) ([]string, error) { return strings.Split(text, ","), nil },
	}
}

// AnnounceAddress implements MoveServiceHandler.
func (hs *Host) AnnounceAddress(
	ctx context.Context, r *apipb.AnnounceAddressRequest,
) (*apipb.AnnounceAddressResponse, error) {
	c, err := hs.access.Admit(ctx, policy.Move, hs.Config.Name)
	if err != nil {
		return nil, err
	}
	addresses := strings.SplitN(r.Address, ",", maxHosts)
	for i, text := range addresses {
		if addresses[i], err = install.ParseAddress(text, "51235"); err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
	}
	if text := strings.Join(addresses, ","); !r.DryRun {
		err = hs.Storage.DB.Update(ctx, func(tx *store.Tx) error {
			record := &auditpb.Record{Actor: c.Actor(), Action: policy.Move.Name, Subject: hs.Config.Name, Detail: text}
			_, err := tx.Audit(record)
			return errors.Join(err, metaAnnounced.Set(ctx, tx, addresses))
		})
		if err == nil {
			err = hs.beginMove(ctx, addresses)
		}
		err = errors.Join(err, hs.LoadAnnounced(context.WithoutCancel(ctx)))
	}
	return new(apipb.AnnounceAddressResponse), err
}

// LoadAnnounced reads the announced addresses from the store.
func (hs *Host) LoadAnnounced(ctx context.Context) error {
	addresses, found, err := metaAnnounced.Get(ctx, hs.Storage.DB)
	if found {
		hs.announced.Store(&addresses)
	}
	return err
}

// WithAnnounced names the announced addresses in each response of h.
func (hs *Host) WithAnnounced(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if addresses := hs.announced.Load(); addresses != nil {
			w.Header().Set(apipb.AddressHeader, strings.Join(*addresses, ","))
		}
		h.ServeHTTP(w, r)
	})
}

// listForInstall returns the addresses that a new machine gets, so that it too outlasts an announced move.
func (hs *Host) listForInstall(own string) []string {
	all := hs.Addresses.all(own)
	if announced := hs.announced.Load(); announced != nil {
		for _, address := range *announced {
			if !slices.Contains(all, address) && len(all) < maxHosts {
				all = append(all, address)
			}
		}
	}
	return all
}

// ListForNode returns the addresses for the agent of a node that has reached this host by an IP address. Hosts that
// share a store may also share one configured address: a balancer, or a DNS name of all.
func (hs *Host) ListForNode(reached string) []string {
	all, own := hs.listForInstall(reached), hs.Addresses.own()
	if hs.Config.Store != "" && hs.Config.Address != "" && !slices.Contains(all, own) {
		all = append(all, own)
	}
	return all[:min(len(all), maxHosts)]
}

// ListHosts returns the addresses of this overlord's hosts, or nil if it knows of no other.
func (hs *Host) ListHosts() []string {
	if all := hs.move.record.Load().dropReplaced(hs.Addresses.all(hs.Addresses.own())); len(all) > 1 {
		return all
	}
	return nil
}

// MoveNotices warns of a move that would lose machines, or else reminds of its last step.
func (hs *Host) MoveNotices() []*apipb.Notice {
	announced, r := hs.announced.Load(), hs.move.record.Load()
	if announced != nil && r != nil && slices.Equal(r.Addresses, *announced) { // In older stores they may differ.
		if text := cmp.Or(hs.describeLostFailover(r), hs.describeMissed(r)); text != "" {
			return []*apipb.Notice{{Subject: "move", Level: apipb.NoticeWarning, Text: text}}
		}
	}

	if announced == nil || slices.Contains(*announced, hs.Addresses.own()) {
		return nil
	}
	text := "install commands still use " + hs.Addresses.own() + "; when the overlord answers at " + (*announced)[0] +
		", set that as the address in overlord.yaml"
	return []*apipb.Notice{{Subject: "move", Level: apipb.NoticeAdvice, Text: text}}
}
