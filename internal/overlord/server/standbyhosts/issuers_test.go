package standbyhosts

import (
	"slices"
	"testing"

	"dominion/internal/store"
	"dominion/internal/store/metatest"
)

func TestIssuersInTheStoreAreAdopted(t *testing.T) {
	t.Parallel()
	h := activeHost(t)
	must(t, h.OpenIssuers(t.Context()))
	before := h.Keys.Issuing.Load().Cert
	h.renew()
	must(t, h.OpenIssuers(t.Context()))
	if !slices.ContainsFunc(h.Keys.Issuers(), before.Equal) {
		t.Error("the machines of the stored issuing CA are locked out")
	}
	h.faults.FailAll("store.(*DB).Update")
	if err := h.StoreIssuers(t.Context()); err != nil {
		t.Errorf("unchanged issuing CAs are written again: %v", err)
	}
	h.faults.Mend()
	write := func(tx *store.Tx) error { return metatest.Set(t.Context(), tx, "issuers", "x") }
	must(t, h.Storage.DB.Update(t.Context(), write))
	wantError(t, h.OpenIssuers(t.Context()), "read the issuing CAs in the store")
}
